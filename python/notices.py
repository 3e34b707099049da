"""Prints the licence texts and copyrights of all third-party code in the program `gossip`, as `build-wheel` links it.

That is the crates of Cargo.lock that it uses on this system, Rust's standard library with its own crates, and the
runtime that Zig's linker adds. It fails if the text of a crate's licence is missing.
"""

import html
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from importlib.metadata import distribution
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent

# The licences that `license` in pyproject.toml covers, each with words of its full text.
PHRASES = {
    "Apache-2.0": "terms and conditions for use, reproduction, and distribution",
    "BSD-3-Clause": "endorse or promote products derived from this software",
    "MIT": "to deal in the software without restriction",
    "Unicode-3.0": "unicode license v3",
    "Zlib": "altered source versions must be plainly marked",
}
LICENCE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice|authors", re.IGNORECASE)
COMMENT = re.compile(r"(?:^[ \t]*//.*\n)+|^[ \t]*/\*[\s\S]*?\*/", re.MULTILINE)
COPYRIGHT = re.compile(r"^[\s/*!]*(?:Copyright\b|©|SPDX-FileCopyrightText).*", re.MULTILINE)
# Compiled code names its source files, for panics. Those of the standard library's crates are in /cargo/registry/HASH.
SOURCE_PATH = re.compile(rb"/registry/(?:src/)?[\w.-]+/([\w-]+?)-(\d+\.\d+\.\d+[\w.+-]*)/src/")


class Incomplete(Exception):
    """The notices would lack something."""


@dataclass
class Component:
    name: str
    licence: str
    origin: str
    texts: list[str]


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def read(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace")


def is_covered(licence: str, texts: list[str]) -> bool:
    """Whether the texts hold enough licences for an SPDX expression. Old manifests write `/` for OR."""
    words = " ".join(" ".join(texts).lower().split())

    def holds(expression: str) -> bool:
        choices = ([name.strip() for name in choice.split(" AND ")] for choice in re.split(" OR |/", expression))
        return any(all(name == "+" or PHRASES.get(name, "\0") in words for name in names) for names in choices)

    # The innermost parentheses become "+" if they hold, and "-" if not.
    while inner := re.search(r"\(([^()]*)\)", licence):
        licence = licence.replace(inner[0], "+" if holds(inner[1]) else "-")
    return holds(licence)


def texts_in(folder: Path) -> Iterator[str]:
    """The licence files of a crate, the copyright lines of its README, and the notices in its source files."""
    for file in sorted(path for path in folder.rglob("*") if path.is_file()):
        parts = file.relative_to(folder).parts
        if parts[0] in ("tests", "benches", "examples"):
            continue
        if file.suffix == ".rs":
            yield from (comment for comment in COMMENT.findall(read(file)) if COPYRIGHT.search(comment))
        elif any(LICENCE_FILE.match(part) for part in parts):
            yield read(file)
        elif file.stem == "README":
            yield from COPYRIGHT.findall(read(file))


def crate(package: Any) -> Component:
    """Takes a package of `cargo metadata`."""
    name = f"{package['name']} {package['version']}"
    licence = package["license"] or "no SPDX licence"
    texts = list(texts_in(Path(package["manifest_path"]).parent))
    # Unlike the others, this licence has the same text for all, with no holder in it.
    if licence == "Apache-2.0" and not is_covered(licence, texts):
        texts.append(read(ROOT / "LICENSE-APACHE"))
    if not is_covered(licence, texts):
        raise Incomplete(
            f"{name} lacks the text of its licence ({licence}), or that licence is new\n"
            " hint: a new licence belongs in PHRASES of python/notices.py, and in `license` of python/pyproject.toml"
        )
    return Component(name, licence, f"https://docs.rs/crate/{package['name']}/{package['version']}/source/", texts)


def crates(wanted: set[tuple[str, str]], *options: str | Path) -> list[Component]:
    """Takes names and versions, and options of `cargo metadata`. Leaves out the crates of this project."""
    listed = json.loads(output("cargo", "metadata", "-q", "--format-version=1", *options))["packages"]
    packages = {(package["name"], package["version"]): package for package in listed}
    return [crate(packages[key]) for key in sorted(wanted) if packages[key]["source"]]


def crates_named_in(code: bytes) -> set[tuple[str, str]]:
    return {(name.decode(), version.decode()) for name, version in SOURCE_PATH.findall(code)}


def locked_crates() -> list[Component]:
    """Includes the crates of macros, because their output is in the program."""
    tree = output("cargo", "tree", "--locked", "--package=gossip-cli", "--edges=normal", "--prefix=none")
    return crates(set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE)), "--locked")


def crates_of_std() -> list[Component]:
    """Rust's own list omits some, such as addr2line. So the compiled library names them, and Cargo fetches them."""
    folder = Path(output("rustc", "--print=target-libdir").strip())
    files = (file for file in folder.iterdir() if file.suffix in (".rlib", ".rmeta"))
    wanted = {key for file in files for key in crates_named_in(file.read_bytes())}
    if not wanted:
        raise Incomplete(f"the standard library in {folder} names no crates\n hint: use a toolchain of rustup")

    lines = ["[package]", 'name = "notices"', 'edition = "2024"', "[lib]", 'path = "none.rs"', "[dependencies]"]
    lines += (f'{name} = {{ version = "={version}", default-features = false }}' for name, version in wanted)
    with tempfile.TemporaryDirectory() as place:
        manifest = Path(place, "Cargo.toml")
        manifest.write_text("\n".join([*lines, "[workspace]"]))
        return crates(wanted, "--manifest-path", manifest)


def std() -> Component:
    folder = Path(output("rustc", "--print=sysroot").strip(), "share/doc/rust")
    page = folder / "COPYRIGHT-library.html"
    part = page.exists() and re.search(r'<h2 id="longer-version">.*(?=<h2 id="out-of-tree)', read(page), re.DOTALL)
    if not part:
        raise Incomplete(f"cannot read Rust's copyrights from {page}\n hint: use a toolchain of rustup")
    lines = html.unescape(re.sub(r"<[^>]*>", "", part[0])).splitlines()
    copyrights = "\n".join(line.strip() for line in lines if line.strip())
    names = ("Apache-2.0", "BSD-2-Clause", "LLVM-exception", "MIT", "Unicode-3.0")
    texts = [copyrights, *(read(folder / f"licenses/{name}.txt") for name in names)]
    name = f"The standard library of {output('rustc', '--version').strip()}"
    return Component(name, "(MIT OR Apache-2.0) AND Unicode-3.0", "https://github.com/rust-lang/rust", texts)


def runtime() -> Iterator[Component]:
    """Zig's linker adds these. The rest of glibc is not in the program."""
    zig = distribution("ziglang")
    folder = Path(str(zig.locate_file("ziglang")))
    origin = f"https://ziglang.org/download/{zig.version}"
    yield Component("Zig's compiler_rt", "MIT", origin, [read(folder / "LICENSE")])
    unwinder = read(folder / "lib/libunwind/LICENSE.TXT")
    yield Component("LLVM's libunwind", "Apache-2.0 WITH LLVM-exception", origin, [unwinder])
    files = ("csu/elf-init-2.33.c", "io/stat64-2.32.c")
    headers = [COMMENT.findall(read(folder / "lib/libc/glibc" / file))[0] for file in files]
    yield Component("glibc's start files and stubs", "LGPL-2.1-or-later, with a permission to link", origin, headers)


def render(components: Iterable[Component]) -> str:
    """Lists the components, and then each text once."""
    lines = ["The program `gossip` contains this third-party code. The licence texts and copyrights follow.", ""]
    holders: dict[str, list[str]] = {}
    for name, component in {component.name: component for component in components}.items():
        lines.append(f"{name}: {component.licence}; {component.origin}")
        for text in dict.fromkeys(text.strip("\n") for text in component.texts):
            holders.setdefault(text, []).append(name)
    for text, names in holders.items():
        lines += ["", "=" * 80, *names, "-" * 80, text]
    return "\n".join(lines) + "\n"


def check(notices: str, program: bytes) -> int:
    """Compares the notices with the crates that the program itself names. Returns the number of those."""
    named = crates_named_in(program)
    if not named:
        raise Incomplete("the program names no crates, so its notices cannot be checked")
    missing = [f"{name} {version}" for name, version in sorted(named) if f"\n{name} {version}: " not in notices]
    if missing:
        raise Incomplete(f"the program has code of {', '.join(missing)}, which the notices lack")
    return len(named)


def main(arguments: list[str]) -> None:
    match arguments:
        case []:
            sys.stdout.buffer.write(render([*locked_crates(), std(), *crates_of_std(), *runtime()]).encode())
        case ["check", notices, program]:
            count = check(read(Path(notices)), Path(program).read_bytes())
            print(f"the notices have all {count} crates that the program names")
        case _:
            sys.exit("usage: notices.py [check NOTICES PROGRAM]")


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (Incomplete, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
