# The commands of this project. `make help` lists them.
SHELL := /bin/bash
.DELETE_ON_ERROR:
.PHONY: help demo demo-clean test test-long fuzz bench lint docs licences advisories release package clients

help: ## what each target does
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

release: ## build target/release/dta
	@packaging/scripts/prerequisites.sh
	cargo build --release --locked

package: ## the Debian package, in target/deb
	@packaging/scripts/prerequisites.sh package
	@packaging/build.sh

clients: ## mpin.wasm, page.wasm, and the type declarations of the Python and JavaScript packages
	@packaging/scripts/clients.sh build

demo: release ## three D-TAs on loopback, from ceremony to a login in your browser (ONCE=1: exit at the end)
	@target/release/dta demo --dir target/demo $(if $(ONCE),--once)

demo-clean: ## stop the demo and remove its files
	@packaging/scripts/demo.sh clean

test: ## every test, and target/release/dta
	@packaging/scripts/prerequisites.sh tests
	@packaging/scripts/schemathesis.sh
	@packaging/scripts/clients.sh install
	cargo build --release --locked
	@packaging/scripts/test.sh

test-long: ## the same with 1,000 or more repetitions, plus a timing test, other HSMs and OpenID clients, the package, old processors and the image
	@packaging/scripts/prerequisites.sh long-tests
	@packaging/scripts/schemathesis.sh
	@packaging/scripts/clients.sh install
	cargo build --release --locked
	@DTA_TEST_LONG=1 packaging/scripts/test.sh
	cargo test --release --locked -p mpin --test all timing -- --ignored --nocapture | tee /dev/stderr | grep -c " 1 passed; 0 failed" >/dev/null
	@packaging/scripts/hsms.sh
	@packaging/scripts/relying-parties.sh
	@packaging/build.sh
	@tests/package/run.sh
	@tests/package/processors.sh
	@tests/package/image.sh
	@packaging/scripts/wasm.sh compare

fuzz: ## fuzz every parser of untrusted input for 10 seconds (SECONDS=60: longer)
	@packaging/scripts/fuzz.sh $(or $(SECONDS),10)

bench: ## what the issuing path costs, as ratios within one run
	@packaging/scripts/prerequisites.sh
	cargo bench --workspace --locked

lint: ## formatting, clippy, and the linters and type checkers of the packages
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --locked -- -D warnings
	@packaging/scripts/clients.sh lint

docs: ## the API documentation, warnings denied
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked --document-private-items

licences: ## licences, sources and duplicates of all dependencies
	@packaging/scripts/ci-tools.sh
	cargo deny --locked check bans licenses sources

advisories: ## RustSec advisories
	@packaging/scripts/ci-tools.sh
	@packaging/scripts/advisories.sh
