#!/usr/bin/env bash
# Runs ProVerif on the models in this folder, and prints one verdict a line. README.md explains the models.
#
# usage: run.sh [MODEL...]        as in `run.sh unlock`; by default every model
#
# A model says in its comments what to run:
#
#   (* uses FILE *)               The model needs this library after primitives.pvl.
#   (* claim NAME: ...            The query of this claim follows, up to the next empty line.
#   CODE (* check NAME *)         A run "without NAME" deletes this line.
#   (* with NAME: CODE *)         A run "with NAME" has this code.
#   (* expect VERDICT CLAIM [with NAME...] [without NAME] *)
#
# The verdict `proved` needs a proof. Each of the others needs a trace that ProVerif has executed:
#
#   reached   The honest run gets to its end.
#   attack    The claim fails once one check is taken out. This is a control.
#   limit     The claim fails against an attacker to whom the threat model concedes it.
#
# With MODELS_KEEP=DIRECTORY, the input and the output of every run stay in that directory.
set -euo pipefail

readonly SECONDS_FOR_A_RUN=300

die() {
    printf 'error: %s\ntry: %s\n' "$1" "$2" >&2
    exit 2
}

command -v proverif >/dev/null ||
    die "proverif is not on the PATH, so no model was checked" "install ProVerif 2.05, from https://proverif.inria.fr"

if [[ -n ${MODELS_KEEP:-} ]]; then
    mkdir -p "$MODELS_KEEP"
    work=$(realpath "$MODELS_KEEP")
else
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
fi
cd "$(dirname "$0")"

# Prints the model with its libraries, for one claim. Fails if the model lacks a name, so that a typo proves nothing.
variant() {
    local model=$1 claim=$2 with=$3 without=$4 libraries
    mapfile -t libraries < <(sed -n 's/^(\* uses \(.*\) \*)$/\1/p' "$model")
    awk -v claim="$claim" -v with="$with" -v without="$without" '
        BEGIN { split(with, names); for (at in names) wanted[names[at] ":"] = 1 }
        /^$/ { is_other_claim = 0 }
        /^\(\* claim / { is_other_claim = ($3 != claim ":"); if (!is_other_claim) has_claim = 1 }
        is_other_claim { next }
        index($0, "(* check " without " *)") { has_check = 1; next }
        $1 == "(*" && $2 == "with" && ($3 in wanted) { found[$3] = 1; $1 = $2 = $3 = $NF = "" }
        { print }
        END {
            for (name in wanted) if (!(name in found)) exit 1
            if (!has_claim || (without != "" && !has_check)) exit 1
        }
    ' primitives.pvl "${libraries[@]}" "$model"
}

# Prints `proof`, `trace`, or what else came of the run NAME.pv.
outcome() {
    local output=$1.txt status=0 result
    timeout --foreground "$SECONDS_FOR_A_RUN" proverif "$1.pv" >"$output" 2>&1 </dev/null || status=$?
    # A result in brackets is about the weaker form of an injective query.
    result=$(grep '^RESULT [^(]' "$output" || true)
    if ((status == 124)); then
        echo "no result in $SECONDS_FOR_A_RUN seconds"
    elif ((status != 0)); then
        echo "an error: $(tail -n 2 "$output" | tr '\n' ' ')"
    elif [[ -z $result || $result == *$'\n'* ]]; then
        echo "not exactly one result"
    elif [[ $result == *" is true." ]]; then
        echo proof
    elif [[ $result == *" is false." ]] && grep -q '^A trace has been found\.$' "$output"; then
        echo trace
    else
        echo "neither a proof nor a trace"
    fi
}

for check in $(grep -oh '(\* check [a-z-]* \*)' ./*.pv ./*.pvl | cut -d ' ' -f 3 | sort -u); do
    grep -q "^(\* expect attack .* without $check \*)$" ./*.pv ||
        die "the check $check has no control" "add a line (* expect attack CLAIM without $check *)"
done
for model in *.pv; do
    for claim in $(sed -n 's/^(\* claim \([a-z-]*\):.*/\1/p' "$model"); do
        grep -q "^(\* expect [a-z]* $claim " "$model" ||
            die "nothing runs the claim $claim of $model" "add a line (* expect proved $claim *)"
    done
done

(($# > 0)) || set -- *.pv
runs=0 failures=0
for model in "$@"; do
    model=${model%.pv}
    [[ -f $model.pv ]] || die "there is no model $model" "name one of: $(echo *.pv)"
    while read -r verdict run; do
        [[ $run =~ ^([a-z-]+)(\ with\ (.+))?\ without\ ([a-z-]+)$ || $run =~ ^([a-z-]+)(\ with\ (.+))?()$ ]] ||
            die "$model.pv expects \"$run\"" "write CLAIM [with NAME...] [without NAME]"
        name=$work/$model.${run// /.}
        variant "$model.pv" "${BASH_REMATCH[1]}" "${BASH_REMATCH[3]}" "${BASH_REMATCH[4]}" >"$name.pv" ||
            die "$model.pv lacks a name in \"$run\"" "compare that line with the model's marks"
        case $verdict in
        proved) needed=proof ;;
        reached | attack | limit) needed=trace ;;
        *) die "$model.pv expects the verdict $verdict" "write proved, reached, attack or limit" ;;
        esac
        runs=$((runs + 1))
        got=$(outcome "$name")
        # ProVerif has two ways to turn a derivation into a trace, and each fails on some of the split's attacks.
        if [[ $needed == trace && $got == neither* ]]; then
            { echo "set unifyDerivation = false." && cat "$name.pv"; } >"$name.again.pv"
            got=$(outcome "$name.again")
        fi
        if [[ $got == "$needed" ]]; then
            printf '%-8s %-9s %s\n' "$verdict" "$model" "$run"
        else
            failures=$((failures + 1))
            printf '%-8s %-9s %s: expected %s, but got %s\n' FAILED "$model" "$run" "$needed" "$got"
        fi
    done < <(sed -n 's/^(\* expect \(.*\) \*)$/\1/p' "$model.pv")
done
echo "$runs runs in $SECONDS seconds. Unexpected results: $failures."
((runs > 0 && failures == 0))
