// This example fetches one D-TA's client share, sealed, and verifies it in the five steps of "Verifying a reply" in
// docs/specification/api.md. It prints the share in hex. Add the shares of all your D-TAs before a device uses them.
//
// It has no retries, knows no groups, and keeps no notes for `dta request log`. Its signing key must be Ed25519.
package main

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/cloudflare/circl/hpke"
)

func main() {
	config := flag.String("config", "customer.toml", "your signing key and your pins")
	name := flag.String("dta", "", "the name of the D-TA in that file")
	key := flag.String("key", "k1", "the version of your master key")
	identity := flag.String("identity", "", "the SHA-256 of the device's mpin_id, in hex")
	seen := flag.String("seen", "seen-go", "a directory that lasts, for the D-TA's last checkpoint")
	flag.Parse()

	share, err := run(*config, *name, *key, *identity, *seen)
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
	fmt.Printf("%x\n", share)
}

func run(config, name, key, identityHex, seenDir string) ([]byte, error) {
	identity, err := hex.DecodeString(identityHex)
	if err != nil || len(identity) != 32 {
		return nil, errors.New("-identity must be 64 hex digits, as `dta request new-identity` prints them")
	}
	dta, err := loadDTA(config, name)
	if err != nil {
		return nil, err
	}
	seen, err := openSeen(seenDir, dta.Authority)
	if err != nil {
		return nil, err
	}
	defer seen.close()

	share, err := dta.clientShare(key, identity, seen)
	if err != nil {
		return nil, fmt.Errorf("D-TA %s: %w", name, err)
	}
	return share, nil
}

func (d *DTA) clientShare(key string, identity []byte, seen *Seen) ([]byte, error) {
	pin, ok := d.Keys[key]
	if !ok {
		return nil, fmt.Errorf("master key %s is not pinned: name a pinned one with -key", key)
	}

	// Step 1: the response key.
	if err := d.fetchResponseKey(seen); err != nil {
		return nil, err
	}

	// Step 2: the response signature. The reply is sealed to a key that serves only this request.
	kem := hpke.KEM_X25519_HKDF_SHA256
	public, private, err := kem.Scheme().GenerateKeyPair()
	if err != nil {
		return nil, err
	}
	recipient, err := public.MarshalBinary()
	if err != nil {
		return nil, err
	}
	reply, err := d.post("/v1/client-shares", map[string]any{
		"identity":  hex.EncodeToString(identity),
		"key":       key,
		"proof":     true,
		"recipient": hex.EncodeToString(recipient),
	})
	if err != nil {
		return nil, err
	}

	var sealed struct{ Enc, Ciphertext Hex }
	if json.Unmarshal(reply.body, &sealed) != nil || len(sealed.Enc) == 0 {
		return nil, errors.New("the reply is not sealed")
	}
	suite := hpke.NewSuite(kem, hpke.KDF_HKDF_SHA256, hpke.AEAD_ChaCha20Poly1305)
	receiver, err := suite.NewReceiver(private, join([]byte("dta reply v1"), d.Authority, digest(reply.requestBase)))
	if err != nil {
		return nil, err
	}
	opener, err := receiver.Setup(sealed.Enc)
	if err != nil {
		return nil, fmt.Errorf("the reply cannot be opened: %w", err)
	}
	plain, err := opener.Open(sealed.Ciphertext, nil)
	if err != nil {
		return nil, fmt.Errorf("the reply cannot be opened: %w", err)
	}

	// Step 3: the commitment.
	var issued struct {
		Share, Commitment, Proof Hex
		Key                      string
		Part                     bool
	}
	if json.Unmarshal(plain, &issued) != nil {
		return nil, errors.New("the reply does not have the documented form")
	}
	if issued.Key != key || string(issued.Commitment) != string(pin.Commitment) {
		return nil, fmt.Errorf("the commitment of %s is not the pinned one: ask the operators", key)
	}
	if issued.Part {
		return nil, fmt.Errorf("master key %s is a part of a group's key: use `dta request`", key)
	}

	// Step 4: the share.
	context := fmt.Sprintf("dta share proof v1\n%x\n%s\n%s\n", d.Authority, key, pin.Suite)
	if err := verifyShare(pin, context, identity, issued.Share, issued.Proof); err != nil {
		return nil, err
	}

	// Step 5: the log.
	if err := d.followLog(reply, seen); err != nil {
		return nil, err
	}
	return issued.Share, nil
}
