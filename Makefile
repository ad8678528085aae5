# The commands of this project. `make help` lists them.
SHELL := /bin/bash
.DELETE_ON_ERROR:
.PHONY: help demo demo-clean test test-long fuzz bench lint docs licences advisories release package clients

help: ## what each target does
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

release: ## build target/release/dta
	@scripts/prerequisites.sh
	cargo build --release --locked

package: ## the Debian package, in target/deb
	@scripts/prerequisites.sh package
	@packaging/build.sh

clients: ## mpin.wasm, page.wasm, and the type declarations of the Python and JavaScript packages
	@scripts/clients.sh build

demo: release ## two D-TAs on loopback, from ceremony to a login in your browser (ONCE=1: exit at the end)
	@target/release/dta demo --dir target/demo $(if $(ONCE),--once)

demo-clean: ## stop the demo and remove its files
	@scripts/demo.sh clean

test: ## every test, and target/release/dta
	@scripts/prerequisites.sh tests
	@scripts/schemathesis.sh
	@scripts/clients.sh install
	cargo build --release --locked
	@scripts/test.sh

test-long: ## the same with 1,000 or more repetitions, plus other HSMs and OpenID clients, the package, old processors and the image
	@scripts/prerequisites.sh long-tests
	@scripts/schemathesis.sh
	@scripts/clients.sh install
	cargo build --release --locked
	@DTA_TEST_LONG=1 scripts/test.sh
	@scripts/hsms.sh
	@scripts/relying-parties.sh
	@packaging/build.sh
	@tests/package/run.sh
	@tests/package/processors.sh
	@tests/package/image.sh
	@scripts/wasm.sh compare

fuzz: ## fuzz every parser of untrusted input for 10 seconds (SECONDS=60: longer)
	@scripts/fuzz.sh $(or $(SECONDS),10)

bench: ## what the issuing path costs, as ratios within one run
	@scripts/prerequisites.sh
	cargo bench --workspace --locked

lint: ## formatting, clippy, and the linters and type checkers of the packages
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --locked -- -D warnings
	@scripts/clients.sh lint

docs: ## the API documentation, warnings denied
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked --document-private-items

licences: ## licences, sources and duplicates of all dependencies
	@scripts/ci-tools.sh
	cargo deny --locked check bans licenses sources

advisories: ## RustSec advisories
	@scripts/ci-tools.sh
	@scripts/advisories.sh
