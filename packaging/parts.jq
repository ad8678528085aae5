# The list of components in CycloneDX, from `cargo metadata`. $linked has a line "NAME vVERSION" for each crate in the program.
def purl: "pkg:cargo/\(.name)@\(.version | @uri)";
def component(kind): {type: kind, "bom-ref": purl, name, version, licenses: [{expression: (.license | gsub(" ?/ ?"; " OR "))}]}
  + if .source then {purl: purl} else {} end;

($linked | split("\n")) as $lines
| [.packages[] | select("\(.name) v\(.version)" | IN($lines[]))] as $parts
| ($parts | map({key: .id, value: purl}) | from_entries) as $refs
| {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: {component: ($parts[] | select(.name == $name) | component("application") + {hashes: [{alg: "SHA-256", content: $sha256}]})},
    components: ([$parts[] | select(.name != $name) | component("library")] | sort_by(."bom-ref")),
    dependencies: ([.resolve.nodes[] | select($refs[.id])
      | {ref: $refs[.id], dependsOn: ([.deps[] | select(any(.dep_kinds[]; .kind == null)) | $refs[.pkg] // empty] | unique)}] | sort_by(.ref))
  }
