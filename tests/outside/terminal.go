// A terminal on go-oidc, for login/page/tests/go-oidc.js. It signs in by the device grant and prints a link for the
// person. Then it prints, for each client id among its arguments, what go-oidc makes of the ID token.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

func main() {
	ctx, clients := context.Background(), os.Args[1:]
	provider := must(oidc.NewProvider(ctx, os.Getenv("ISSUER")))
	config := oauth2.Config{
		ClientID: clients[0],
		Endpoint: provider.Endpoint(),
		Scopes:   []string{oidc.ScopeOpenID, "profile"},
	}
	asked := must(config.DeviceAuth(ctx))
	fmt.Println(asked.VerificationURIComplete)
	tokens := must(config.DeviceAccessToken(ctx, asked))

	for _, client := range clients {
		token, err := provider.Verifier(&oidc.Config{ClientID: client}).Verify(ctx, tokens.Extra("id_token").(string))
		if err != nil {
			fmt.Println(err)
			continue
		}
		var claims struct {
			Name string `json:"preferred_username"`
		}
		if err := token.Claims(&claims); err != nil {
			log.Fatal(err)
		}
		fmt.Println(claims.Name, "is signed in to", client)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
