# The commands of this project. `make help` lists them.
SHELL := /bin/bash
.DELETE_ON_ERROR:
# The first would put the program for tests in the place of the one for users. The second changes the instruction counts.
unexport CARGO_TARGET_DIR CARGO_INCREMENTAL
# Where packaging/scripts/ci-tools.sh puts its tools.
export PATH := $(PATH):$(or $(CARGO_HOME),$(HOME)/.cargo)/bin
.PHONY: help release program test-build package dist book holder-page clients demo demo-clean example-node example-python basic-test-tools test-tools compile-tests test-programs test-docs check test test-slow test-all test-rest test-login test-login-core test-long coverage models fuzz check-fuzz bench lint formatting lint-clients clippy docs links workflows licences notices advisories

# How everything is compiled that is only checked or tested. That file explains it.
CHECKED := --release --config .cargo/checked.toml --workspace --features=system-tests --locked
LINTED := $(CHECKED) --features=mpin/bench --config 'build.warnings="deny"'

help: ## what each target does
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

release: ## build dta and dta-authority in target/release, as the package has them
	@packaging/scripts/prerequisites.sh
	cargo build --release --locked
	cargo build --release --locked --package authority

# That file says how this program differs from a release.
program: ## build a dta to try out in target/quick/release, sooner than `make release` does
	@packaging/scripts/prerequisites.sh
	cargo build --release --locked --config .cargo/quick.toml

# The one build that the demo and the tests share. It has the tests' cheap key derivation, so it is never installed.
test-build:
	@packaging/scripts/prerequisites.sh
	cargo build $(CHECKED) --bin dta

package: ## the Debian package and the holder's page in target/deb, and the RPM in target/rpm
	@packaging/scripts/prerequisites.sh package
	@packaging/build.sh
	@packaging/rpm.sh
	@echo "Built the Debian package in target/deb, and the RPM in target/rpm."
	@echo "Holders with only a browser need target/deb/dta-holder.html. Its hash is in target/deb/SHA256SUMS."
	@echo "They must get that hash from a witness or their IT department, never from the D-TA's operator."

dist: ## all that a release consists of, with checksums, in target/dist (PROGRAM=FILE: a trial with that program)
	@packaging/scripts/prerequisites.sh dist
	@packaging/scripts/dist.sh "$(PROGRAM)"

book: ## the manual as a book with search: target/book/index.html
	@packaging/scripts/prerequisites.sh book
	@packaging/scripts/ci-tools.sh mdbook mdbook-mermaid
	@packaging/scripts/book.py target/book

holder-page: ## the one file that a holder needs: target/dta-holder.html
	@packaging/scripts/prerequisites.sh book
	@packaging/scripts/wasm.sh holder

clients: ## mpin.wasm, page.wasm, and the type declarations of the Python and JavaScript packages
	@packaging/scripts/clients.sh build

demo: test-build ## three D-TAs on loopback, from ceremony to a login in your browser (ONCE=1: exit at the end; VERBOSE=1: every command)
	@DTA_TEST_CHEAP_KEYS=1 target/checked/release/dta demo --dir target/demo $(if $(ONCE),--once) $(if $(VERBOSE),--verbose)

demo-clean: ## stop the demo and remove its files
	@packaging/scripts/demo.sh clean

example-node: test-build ## a site with a PIN login of its own, in Node.js, on a throw-away D-TA
	@packaging/scripts/prerequisites.sh book
	@packaging/scripts/ci-tools.sh node
	@PATH="$$PWD/target/tools:$$PATH" target/checked/release/dta dev -- node docs/examples/login/server.mjs

example-python: test-build ## that site in Python
	@packaging/scripts/prerequisites.sh book
	@packaging/scripts/clients.sh python
	@PYTHONPATH=clients/python/src target/checked/release/dta dev -- target/clients/bin/python docs/examples/login/server.py

basic-test-tools:
	@packaging/scripts/prerequisites.sh basic-tests
	@packaging/scripts/ci-tools.sh cargo-nextest

test-tools:
	@packaging/scripts/prerequisites.sh tests
	@packaging/scripts/python-tools.sh tests/requirements.txt target/signatures
	@packaging/scripts/python-tools.sh tests/schemathesis.txt target/schemathesis
	@packaging/scripts/clients.sh install
	@packaging/scripts/ci-tools.sh cargo-nextest

compile-tests:
	cargo test $(CHECKED) --no-run

test-programs: ## compile the tests, and share their dependencies with the other checkouts of this machine
	-@packaging/scripts/cache.sh take
	@$(MAKE) --no-print-directory compile-tests
	-@packaging/scripts/cache.sh keep

test-docs:
	cargo test $(CHECKED) --doc --quiet

check: ## formatting, clippy and the tests closest to your change (SINCE=COMMIT: the change since that commit)
	-@packaging/scripts/cache.sh take
	@packaging/scripts/check.py $(SINCE)
	-@packaging/scripts/cache.sh keep

test: basic-test-tools ## each crate's quick tests, and one system test for each main task
	@packaging/scripts/test.sh basic

test-slow: basic-test-tools ## the other tests that need no browser, Node.js, database server or outside program
	@packaging/scripts/prerequisites.sh slow-tests
	@packaging/scripts/test.sh slow

test-all: test-tools holder-page ## every test, and a sample of the login service's once more on PostgreSQL
	@packaging/scripts/test.sh

# What `make test-all` adds to `make test`.
test-rest: test-tools holder-page
	@packaging/scripts/test.sh rest

test-login: test-tools ## only the login's tests, on SQLite and on PostgreSQL
	@packaging/scripts/test.sh login

test-login-core: test-tools ## only those of login/core, on both databases
	@packaging/scripts/test.sh login-core

test-long: ## many repetitions, outside programs, the packages and bare machines (PART=NAME: one part; PART=list names them)
	@packaging/scripts/test-long.sh $(PART)

coverage: test-tools ## the refusals that no test inside a crate reaches, in target/coverage/refusals.txt
	@packaging/scripts/ci-tools.sh cargo-llvm-cov
	@packaging/scripts/coverage.sh

models: ## prove the models of the protocols, and run their controls (needs proverif on the PATH)
	@tests/models/run.sh

fuzz: ## fuzz every parser of untrusted input for 10 seconds (SECONDS=60: longer)
	@packaging/scripts/fuzz.sh $(or $(SECONDS),10)

# It also checks the crates as a release has them: without debug assertions, and without the tests' features. With the
# workspace's profile, most dependencies are compiled already.
check-fuzz: ## type-check the fuzz targets, which are a workspace of their own
	cargo check --no-default-features --release --locked --manifest-path tests/fuzz/Cargo.toml \
	  --config .cargo/quick.toml --config profile.release.debug=false --config 'profile.release.strip="debuginfo"'

bench: ## what issuing, sign-ins and each command, page and package call cost (AGAINST=CHECKOUT: also that release's)
	@packaging/scripts/prerequisites.sh bench
	cargo build --release --locked --package authority --target-dir target/authority
	DTA_TEST_AUTHORITY="$$PWD/target/authority/release/dta-authority" cargo bench --workspace --bench '*' --features mpin/bench --locked
	$(MAKE) release
	@packaging/scripts/clients.sh install
	PATH="$$PWD/target/tools:$$PATH" target/clients/bin/python -B tests/benches/interfaces/main.py \
	  $(if $(AGAINST),--against "$(AGAINST)/target/release/dta" --against-source "$(AGAINST)")

lint: formatting lint-clients clippy ## formatting, clippy, and the linters and type checkers of the packages

formatting:
	cargo fmt --all --check
	cargo fmt --check --manifest-path tests/fuzz/Cargo.toml

lint-clients:
	@packaging/scripts/clients.sh lint

clippy:
	cargo clippy $(LINTED) --all-targets
	@# With the fewer features that a release gives it.
	cargo clippy $(filter-out --workspace --features=%,$(LINTED)) --package authority
	@packaging/scripts/wasm.sh clippy

# With clippy's driver and flags, Cargo reuses what `make clippy` has checked, instead of checking every crate again.
docs: ## the API documentation, warnings denied
	RUSTC_WORKSPACE_WRAPPER="$$(rustc --print sysroot)/bin/clippy-driver" CLIPPY_ARGS= RUSTDOCFLAGS="-D warnings" \
	  cargo doc $(LINTED) --no-deps --document-private-items

links: book ## every link and anchor of the manual, and that docs/SUMMARY.md lists every page
	@packaging/scripts/ci-tools.sh lychee
	@packaging/scripts/links.sh

workflows: ## the GitHub workflows, with actionlint
	@packaging/scripts/workflows.sh

licences: ## licences, sources and duplicates of all dependencies, and that the notices name them
	@packaging/scripts/ci-tools.sh cargo-deny
	cargo deny --locked check bans licenses sources
	@packaging/scripts/notices.py check

notices: ## renew the licence notices of the linked crates, after a change of dependencies
	@packaging/scripts/prerequisites.sh book
	@packaging/scripts/ci-tools.sh cargo-bundle-licenses
	@packaging/scripts/notices.py write

advisories: ## RustSec advisories
	@packaging/scripts/ci-tools.sh cargo-audit
	@packaging/scripts/advisories.sh
