//! What `wasm.sh` notices about the committed WebAssembly modules. The gate runs it with the real compilers.

use super::shell::shell;

/// Copies the sources, and builds their modules with stand-ins for the compilers. The stand-in for Cargo lists the
/// file `dependencies`, and compiles everything to the file `compiled`.
const SET_UP: &str = r#"
    top=$PWD
    (cd "$SOURCES"; cp -r --parents Cargo.toml crates/{base,mpin}/src login/page/src clients/wasm packaging/scripts/wasm.sh "$top")
    mkdir -p lib/rustlib/wasm32-unknown-unknown
    stand_in bin/rustup 'exit 1'
    stand_in bin/rustc 'case $* in --version) cat version ;; *host-tuple) echo here ;; *sysroot) pwd ;; esac'
    stand_in bin/clang-1 'echo clang version 1.0; echo Target: here'
    stand_in bin/cargo 'case $1 in
        tree) cat dependencies ;;
        build) install -D compiled target/wasm32-unknown-unknown/wasm/mpin_wasm.wasm ;;
    esac'

    printf 'rustc 1.0.0 on here\nclang version 1.0\n' >clients/wasm/BUILT
    echo rustc 1.0.0 >version
    echo blst v1.0.0 >dependencies
    echo one >compiled
    wasm.sh build"#;

#[test]
fn other_bytes_or_dependencies_are_refused_and_a_missing_compiler_is_reported() {
    let top = tempfile::tempdir().unwrap();
    let shell = |script: &str| shell(&top, &format!("export DTA_SKIPPED=skipped\n{script}"));
    let refuses = |script: &str, reason: &str| {
        let refusal = shell(script).failed(1);
        assert!(refusal.contains(reason), "{refusal}");
    };
    shell(SET_UP).ok();
    shell("wasm.sh check; test ! -e skipped").ok();

    // The modules still have their recorded hashes.
    shell("echo two >compiled; wasm.sh record").ok();
    refuses("wasm.sh check", "is not what its source compiles to");

    shell("echo rustc 2.0.0 >version; wasm.sh check; grep 'NOT REBUILT' skipped").ok();
    refuses("wasm.sh compilers", "need rustc 1.0.0 on here and clang");

    shell("echo blst v1.0.1 >dependencies").ok();
    refuses("wasm.sh check", "out of date");
}
