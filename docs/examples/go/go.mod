module example.com/client-share

go 1.27.0

require (
	github.com/BurntSushi/toml v1.6.0
	github.com/cloudflare/circl v1.7.0
	github.com/yaronf/httpsign v0.7.2
	golang.org/x/mod v0.44.0
)

require (
	github.com/dunglas/httpsfv v1.1.2 // indirect
	github.com/lestrrat-go/dsig v1.5.1 // indirect
	github.com/lestrrat-go/jwx/v4 v4.10.0 // indirect
	github.com/lestrrat-go/option/v3 v3.0.0-alpha1 // indirect
	github.com/nationallibraryofnorway/whatwg-url v0.9.2 // indirect
	golang.org/x/crypto v0.62.0 // indirect
	golang.org/x/net v0.65.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)
