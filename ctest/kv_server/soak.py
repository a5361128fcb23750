"""What the long runs share. scripts/soak.sh starts them."""

import argparse
import os
import shutil
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path


def program(variable):
    path = shutil.which(os.environ.get(variable, ""))
    if not path:
        sys.exit(f"{variable} must name a program, not {os.environ.get(variable, '')!r}")
    return Path(path).absolute()


def positive(kind):
    def number(text):
        if not kind(text) > 0:
            raise argparse.ArgumentTypeError(f"must be more than 0, not {text}")
        return kind(text)

    return number


@contextmanager
def scratch_directory():
    path = Path(tempfile.mkdtemp(prefix="kv-soak-"))
    print(f"The logs and the data are in {path}, which is kept only after a failure.")
    yield path
    shutil.rmtree(path)
