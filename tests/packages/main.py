"""Installs each package of a release, and the last commit from its git URL. `cargo xtask soak packages` calls this.

Each part works in an empty home folder, far from the checkout, and runs the first example of a README there.
"""

import argparse
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.append(str(ROOT / "tests/compat"))

# The parts that take seconds come first.
PARTS = [
    "program",
    "wheel",
    "python_from_git",
    "npm_archive",
    "rust_from_git",
    "library_crates",
    "program_from_crate",
    "program_from_git",
]


def main():
    # Only the path above makes this module known.
    from run import run_part

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("packages", type=lambda path: Path(path).resolve(), help="the folder with the packages")
    parser.add_argument("part", nargs="?", choices=PARTS, help="run only this part")
    options = parser.parse_args()
    options.url = ROOT.as_uri()

    # All parts compile their dependencies into one folder.
    with tempfile.TemporaryDirectory(prefix="kv-build-") as options.build_folder:
        parts = [options.part] if options.part else PARTS
        failed = [part for part in parts if not run_part(part, "installations", part, options)]
    if failed:
        sys.exit(f"these parts failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
