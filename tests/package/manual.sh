#!/usr/bin/env bash
# Prints the commands that the scripts of this folder take from the manual, and runs none of them. Fails if a script no
# longer finds what it looks for. src/tests/long_run.rs runs this in the gate, and parses the commands.
# shellcheck disable=SC2016,SC2034,SC2317,SC2329
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
source=. status=0

fault() { echo "error: $script: $1" >&2; status=1; }
code() { grep -v '^ *#' "tests/package/$script"; }
# definition SCRIPT FUNCTION
definition() { sed -n "/^$2() {\$/,/^}/p" "tests/package/$1"; }

# take READER: a command that reads the manual. It must print something, which is left in $found.
take() {
  if found=$(eval "$1" </dev/null) && [ -n "$found" ]; then
    echo "$found"
  else
    fault "the manual has nothing for: $1"
  fi
}

eval "$(definition machines.sh lines; definition offline.sh block)"
# The real function, except that it prints the commands in place of running them.
eval "$(definition containers.sh guide | sed 's/^ *eval "$commands".*/  echo "$commands"/; /\beval\b/d')"

# Each call of `lines`. If it fills an array, the array must have every element that the script uses.
check_lines() {
  local call array index
  while read -r call; do
    array=${call%% *}
    take "${call#*(}"
    [[ $call == *' < <('* ]] || continue
    for index in $(code | grep -oP "\\{$array\\[(@\\]:)?\\K\\d+"); do
      ((index < $(wc -l <<<"$found"))) || fault "the manual has no command $((index + 1)) for: ${call#*(}"
    done
  done < <(code | grep -oP '(\w+ < <|\$)\(lines [^"$][^)]*')
}

# Each `follow MACHINE PAGE HEADINGS`, whose page may be in a variable. Every heading must have commands.
check_follow() {
  local page headings heading
  eval "$(code | grep -P '^([A-Z]\w*=[\w/.-]+\.md ?)+$')"
  while read -r page headings; do
    while read -r heading; do take "lines $page \"$heading\""; done < <(tr '|' '\n' <<<"${headings//\"/}")
  done < <(code | grep -oP '\bfollow \S+ \K(\$[A-Z]\w*|\S+\.md) "[^"]*"')
}

# Each `sed -n SCRIPT PAGE`, with a `grep` behind it.
check_sed() {
  local call keyid=KEYID
  while read -r call; do take "$call"; done < <(code | grep -oP "$SED_CALL( \\| grep '[^']*')?")
}
SED_CALL="sed -n ('[^']*'|\"[^\"]*\") \"?(\\\$source/)?docs/[\\w/.-]+\\.md\"?"

# Each `guide HEADING N`. Its commands are added to $guided.
check_guide() {
  local call
  while read -r call; do
    take "$call"
    guided+=$found$'\n'
  done < <(code | grep -oP '\bguide ("[^"$]*"|\w+) \d+')
}

# The `docker` of containers.sh recognises commands by their words, and adds flags to them. Each of its patterns must
# match a command of the guide, which must still parse with those flags.
check_docker() {
  local arms arm pattern command used=''
  arms=$(definition containers.sh docker | grep -P '^ *\*.*\*\) ') || fault "docker() has no patterns"
  while read -r command; do
    while read -r arm; do
      pattern=${arm%%'*) '*}*
      eval 'case "compose run --rm tools ${command#dta }" in '"$pattern"') ;; *) continue ;; esac'
      used+=$arm$'\n'
      if [[ $arm =~ words\+=\(([^\)]*)\) ]]; then echo "$command ${BASH_REMATCH[1]}"; fi
      break
    done <<<"$arms"
  done < <(grep -E '^(dta|docker) ' <<<"$guided")

  while read -r arm; do
    grep -qxF -- "$arm" <<<"$used" || fault "no command of the guide matches this pattern of docker(): ${arm%%'*) '*}*"
  done <<<"$arms"
}

# The substitutions that adapt the guide's commands, in a call of `guide` or in a variable. Each must change something.
check_substitutions() {
  local change
  while read -r change; do
    [ "$(sed "$change" <<<"$guided")" != "$(sed '' <<<"$guided")" ] || fault "no command of the guide is changed by: $change"
  done < <(code | grep -oP "(^as_\\w+=|\\bguide \"[^\"]*\" \\d+ )'\\Ks[^']*" | sed 's/; s/\ns/g')
}

# read_as SCRIPT PAGE FILTER: for a script that gets the page in a way of its own, and then gives it to this filter.
read_as() {
  script=$1
  code | grep -F -- "$2" >/dev/null && code | grep -F -- "$3" >/dev/null || fault "it no longer reads $2 with: $3"
  take "<docs/$2 $3"
}

guided=''
for path in tests/package/*.sh; do
  script=${path##*/}
  [ "$script" != manual.sh ] || continue
  check_lines
  check_follow
  check_sed
  check_guide
  check_substitutions

  # A new way to read a page would go unchecked. $manual is the manual of an earlier release, which cannot change.
  known="$SED_CALL|\\(lines |\\bfollow |^[A-Z]\\w*=\\S+\\.md|\\\$manual|\\\$work/\\w+\\.md"
  case $script in
    containers.sh) known+='|^ *open && ' ;;
    offline.sh) known+='|^ *awk -v wanted' ;;
    inside.sh) known+='|(by-hand/dta|login/running)\.md| guide\.md' ;;
    tutorial.sh) known+='|start/tutorial\.md' ;;
    bare.sh) known+='|README\.md docs/CONTRIBUTING\.md' ;;
  esac
  while read -r line; do
    fault "teach tests/package/manual.sh how this line reads the manual: $line"
  done < <(code | grep -P '\.md\b' | grep -vP "$known")
done

script=containers.sh
check_docker

script=offline.sh
last=$(code | grep -oP '\bblock \K\d+' | sort -n | tail -n 1)
for ((number = 1; number < last; number++)); do take "block $number"; done
[ -z "$(block "$last")" ] || fault "its page has a block $last, which it does not run"

read_as inside.sh reference/by-hand/dta.md "sed -n '/^## A trial/,/^## A real/ s/^# //p'"
(($(wc -l <<<"$found") <= 10)) || fault "the trial has more than 10 commands"
read_as inside.sh guide/login/running.md "sed -n '/^## Install/,/^\`\`\`\$/p' | sed '1,/^\`\`\`sh/d; \$d'"

read_as tutorial.sh guide/start/tutorial.md "sed '/^## Remove the trial/q'" >/dev/null
trial=$found
take 'grep -E "^(east|west|login)# " <<<"$trial"'
(($(wc -l <<<"$found") <= 8)) || fault "the trial has more than 8 commands"
take 'sed -n "s/^app\\$ //p" <<<"$trial"'

script=bare.sh
for target in $(grep -oP '\b(container|root|user):\K[\w-]+' packaging/scripts/test-long.sh | sort -u); do
  grep -qE "make $target( |\`)" README.md docs/CONTRIBUTING.md || fault "neither the README nor CONTRIBUTING.md has \`make $target\`"
done
exit $status
