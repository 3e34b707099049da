# shellcheck shell=bash
# Functions of the scripts in this folder. They run in the root of the repository.
# They also run on macOS, which has bash 3.2 and BSD's tools.

fuzz_builds=${CARGO_TARGET_DIR:-fuzz/target}
# -Cdebug-assertions would also check the preconditions of the standard library's unsafe functions. That costs time to
# build and to run, and the code under test is safe.
checks='-Coverflow-checks --cfg=debug_assertions -Aexplicit_builtin_cfgs_in_flags'
# The counters by which libFuzzer sees new paths.
guided='-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3'
guided+=' -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table'

# Ends the script with an exit code and a message.
fail() {
    printf 'error: %s\n' "$2" >&2
    exit "$1"
}

# Sets the array `targets` to the arguments, or to all targets.
choose_targets() {
    local known target
    known=$(basename -s .rs fuzz/targets/*.rs)
    for target in "$@"; do
        [[ $target != -* ]] || fail 2 "'$target' is no option here; the usage is at the top of $0"
        grep -Fqx -- "$target" <<< "$known" || fail 2 "there is no fuzz target '$target'; there are: ${known//$'\n'/ }"
    done
    targets=()
    while read -r target; do
        targets+=("$target")
        grep -q "^$target " fuzz/targets.txt || fail 1 "the target $target has no row in fuzz/targets.txt"
    done < <(printf '%s\n' "${@:-$known}" | awk '!seen[$0]++')
}

# Prints libFuzzer's flags for a target, one on each line. Those in its row of the table replace the defaults.
flags_of() {
    { echo "$1 -len_control=0 -entropic=0 -timeout=10"; cat fuzz/targets.txt; } | awk -v target="$1" '
        $1 == target { for (i = 2; i <= NF; i++) { split($i, flag, "="); values[flag[1]] = flag[2] } }
        END { for (name in values) print name "=" values[name] }' | sort
}

# Sets the array `options` to the arguments with which a target is fuzzed.
choose_options() {
    local flag
    options=()
    while read -r flag; do
        options+=("$flag")
    done < <(flags_of "$1")
    [ ! -f "fuzz/dictionaries/$1.dict" ] || options+=(-dict="fuzz/dictionaries/$1.dict")
}

# Writes each input of a packed corpus as a file. Takes the corpus and the folder.
unpack_file() {
    local damaged name escapes
    mkdir -p "$2"
    # A new target has no corpus yet.
    [ -s "$1" ] || return 0
    damaged=$(LC_ALL=C awk '
        function report(cause) { print NR ": " cause; exit }
        /\r$/ { report("the line ends with CRLF instead of LF") }
        !NF { report("the line is blank") }
        !/^[A-Za-z0-9_][A-Za-z0-9_.-]* [0-9a-f]*$/ || length($2) % 2 {
            report("expected a name and bytes in hex: one space, then pairs of lowercase digits up to the end of the line")
        }
        seen[$1]++ { report("an earlier line has the same name") }' "$1")
    [ -z "$damaged" ] || fail 1 "$1:$damaged"

    # The versions of awk differ about backslashes, so tr writes them.
    while read -r name escapes; do
        # shellcheck disable=SC2059 # The format holds only escapes.
        printf "$escapes" > "$2/$name"
    done <<< "$(LC_ALL=C awk '{ gsub(/../, "/x&", $2); print }' "$1" | tr / '\134')"
}

# Writes the packed inputs and the findings of a target to a folder. Takes the target and the folder.
unpack() {
    unpack_file "fuzz/corpus/$1.hex" "$2"
    [ ! -d "fuzz/corpus/$1" ] || cp -R "fuzz/corpus/$1/." "$2"
}

# Prints the features that a target requires, separated by commas.
features_of() {
    sed -n "/^name = \"$1\"/,/^\$/s/^required-features = //p" fuzz/Cargo.toml | tr -d '[]" '
}

# Builds the targets, with only the crates that they need. Takes the name of the build, and the flags for the code under
# test. Sets `programs` to their folder. A target that does not build has no program there.
build() {
    local target cargo=(cargo build --release --locked --keep-going --manifest-path fuzz/Cargo.toml)
    cargo+=(--target-dir "$fuzz_builds/$1" --no-default-features)
    command -v cargo > /dev/null || fail 3 "cargo is missing: install Rust from https://rustup.rs"
    local compiler=${CXX:-c++}
    command -v "${compiler%% *}" > /dev/null ||
        fail 3 "libFuzzer needs a C++ compiler, and '$compiler' is missing: set CXX, or apt-get install g++, dnf install gcc-c++, or xcode-select --install"
    programs=$fuzz_builds/$1/release
    for target in "${targets[@]}"; do
        cargo+=(--bin "$target" --features "$(features_of "$target")")
    done
    local -x RUSTC_WRAPPER=$PWD/fuzz/instrument FUZZ_FLAGS="$checks $2"
    "${cargo[@]}" >&2 && return
    # A program of an earlier build must not stand in for one that has failed.
    for target in "${targets[@]}"; do
        rm -f "$programs/$target"
    done
    "${cargo[@]}" > /dev/null 2>&1 || true
}

build_guided() {
    build guided "$guided"
}
