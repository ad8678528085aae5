# shellcheck shell=bash disable=SC2154
# Holders and approvers who have nothing but the holder's page in Chromium. Source it after machines.sh.
# Each person has a folder in $people, with their key, a card with their fingerprints, and their files for each D-TA.
people=$work/people
PASSPHRASE='a horse that counts to seven'
mkdir -p "$people" "$work/browser"
# login/page/tests/holder.js describes the commands.
coproc BROWSER {
  cd "$work/browser"
  CHROMIUM=$(command -v chromium) LC_ALL=C.UTF-8 exec node "$source/login/page/tests/holder.js" chromium \
    "$source/target/dta-holder.html" 2>"$work/holder-page.log"
}

# page JSON: gives the browser a command, and leaves its reply in `shown`. Fails if the page refuses.
page() {
  echo "$1" >&"${BROWSER[1]}"
  read -r -u "${BROWSER[0]}" shown
  echo "$shown" >>"$work/people.log"
  [[ $shown != '{"Err"'* ]]
}

# submit [LABEL VALUE]...: fills in a screen, and presses its button. A VALUE is a file's absolute path, `tick` or a text.
submit() {
  page "$(jq -nc '["submit", [$ARGS.positional as $all | range(0; $all | length; 2) as $at | $all[$at + 1] as $value
    | [$all[$at], if $value == "tick" then $value elif $value | startswith("/") then {file: $value} else {text: $value} end]]]' \
    --args "$@")"
}
begin() { page '["open"]'; submit "$1" tick; }
# save WHAT FOLDER: leaves the file's path in `saved`.
save() { page "$(jq -nc '["save"] + $ARGS.positional' --args "$@")"; saved=$(jq -r . <<<"$shown"); }
title() { jq -r .Ok.title <<<"$shown"; }
labels() { jq -r '.Ok.labels[]' <<<"$shown"; }

generate_key() {
  local home=$people/$1 role
  mkdir "$home"
  begin "Generate my key"
  submit "Your name" "$1" "Your new passphrase" "$PASSPHRASE" "The new passphrase again" "$PASSPHRASE"
  save "your key file" "$home"
  submit "The key file that you have saved" "$saved" "Your new passphrase, once more" "$PASSPHRASE"
  for role in "as a holder" "as an approver"; do
    jq -r --arg role "$role" '.Ok.text | split($role)[1] | [scan("\\S+")][:6] | join(" ")' <<<"$shown" >"$people/The fingerprint of $1 $role"
  done
  save "your public file" "$home"
}

# approve PERSON MACHINE PLAN: the approval arrives in the operator's directory.
approve() {
  begin "Approve a plan"
  submit "The plan that you reviewed" "$work/$2/root/$3" "Your key file" "$people/$1/$1.holder" "Your passphrase" "$PASSPHRASE"
  submit
  save "your approval" "$work/$2/root"
}

# answer PERSON MACHINE TASK REQUEST [PLAN]: the answer arrives in the operator's directory.
answer() {
  local folder=$people/$1/$2 inbox=$work/$2/root entries file label
  mkdir -p "$folder"
  entries=("The request" "$inbox/$4" "Your key file" "$people/$1/$1.holder")
  [ -z "${5:-}" ] || entries+=("The plan that you reviewed" "$inbox/$5")
  for file in "$folder"/*.share; do [ ! -e "$file" ] || entries+=("Your share" "$file"); done
  for file in "$folder"/*.seen*; do [ ! -e "$file" ] || entries+=("Your checkpoint file, if you have one" "$file"); done

  begin "$3"
  submit "${entries[@]}"
  submit "Your passphrase" "$PASSPHRASE"
  # The holder phones each person whose fingerprint the page asks for.
  while [[ $(title) == "Step 3 of 5"* ]]; do
    entries=()
    while read -r label; do entries+=("$label" "$(<"$people/$label")"); done < <(labels)
    submit "${entries[@]}"
  done
  jq -r .Ok.text <<<"$shown" >"$folder/agreed"
  submit

  if [[ $(title) == *"Choose a PIN"* ]]; then
    submit
    entries=()
    while read -r -u 4 label; do
      save "${label#The saved file of }" "$folder"
      entries+=("$label" "$saved")
    done 4< <(labels)
    submit "${entries[@]}"
  fi

  [[ $shown != *"Save your checkpoint file"* ]] || save "your checkpoint file" "$folder"
  save "your answer" "$inbox"
}
