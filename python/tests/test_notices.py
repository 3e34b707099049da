"""The notices of the wheel hold all that a crate asks for, or the build fails."""

import tempfile
import unittest
from pathlib import Path

import notices

MIT = (notices.ROOT / "LICENSE-MIT").read_text()


def crate(licence: str | None, files: dict[str, str]) -> notices.Component:
    with tempfile.TemporaryDirectory() as place:
        for name, text in files.items():
            Path(place, name).parent.mkdir(parents=True, exist_ok=True)
            Path(place, name).write_text(text, encoding="utf-8")
        manifest = Path(place, "Cargo.toml")
        return notices.crate({"name": "leaf", "version": "1.2.3", "license": licence, "manifest_path": manifest})


class Notices(unittest.TestCase):
    def test_one_text_covers_a_choice_of_licences(self) -> None:
        for licence in ("MIT", "MIT/Apache-2.0", "Apache-2.0 WITH LLVM-exception OR MIT", "(Zlib OR MIT) AND MIT"):
            self.assertEqual(crate(licence, {"LICENSE": MIT}).texts, [MIT])

    def test_a_missing_text_or_a_new_licence_fails(self) -> None:
        for licence in ("BSD-3-Clause", "(MIT OR Apache-2.0) AND Unicode-3.0", "MPL-2.0", None):
            with self.subTest(licence), self.assertRaisesRegex(notices.Incomplete, "leaf 1.2.3"):
                crate(licence, {"LICENSE": MIT})

    def test_copyrights_outside_the_licence_files_are_kept(self) -> None:
        files = {
            "README.md": "# Leaf\n\nCopyright © 2025 First\n",
            "src/lib.rs": "// Copyright 2018 Second\n// Its terms.\nfn leaf() {}\n// A remark.\n",
            "src/spin/LICENSE": "Copyright 2014 Third",
        }
        text = notices.render([crate("Apache-2.0", files)])
        for words in ("2025 First", "2018 Second\n// Its terms.", "2014 Third", "END OF TERMS AND CONDITIONS"):
            self.assertIn(words, text)
        self.assertNotIn("A remark", text)

    def test_each_crate_that_the_program_names_must_be_listed(self) -> None:
        text = notices.render([crate("MIT", {"LICENSE": MIT})])
        program = b"\0.cargo/registry/src/index-1949/leaf-1.2.3/src/lib.rs\0"
        self.assertEqual(notices.check(text, program), 1)
        with self.assertRaisesRegex(notices.Incomplete, "addr2line 0.25.1"):
            notices.check(text, program + b"/cargo/registry/25cdd57fae9f0462/addr2line-0.25.1/src/lib.rs")
        with self.assertRaisesRegex(notices.Incomplete, "names no crates"):
            notices.check(text, b"")
