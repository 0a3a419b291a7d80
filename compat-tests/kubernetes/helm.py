"""Helm, and the chart in the checkout."""

import json
import pathlib
import subprocess
from collections.abc import Mapping

import yaml

from harness import ROOT
from harness.commands import output
from image.engine import CACHE

CHART = ROOT / "kubernetes/chart"
MANIFEST = ROOT / "kubernetes/sordini.yaml"
VERSION: str = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
HELM = CACHE.parent / "helm/bin/helm"
# Above Helm's own five minutes.
TIMEOUT_S = 360


def install_helm() -> None:
    if not HELM.exists():
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", HELM.parent.parent, "-c", "conda-forge", "kubernetes-helm=4"],
                       check=True, stdout=subprocess.DEVNULL)


def helm(*arguments: str, values: Mapping[str, object] | None = None) -> str:
    command = [str(HELM), *arguments, *([] if values is None else ["--values=-"])]
    return run_long(*command, input=json.dumps(values))


def image_tag(chart: pathlib.Path) -> str:
    """The default of a chart's directory or archive."""
    return str(yaml.safe_load(helm("show", "chart", str(chart)))["appVersion"])


def run_long(*command: str, input: str = "") -> str:
    """The output of a command that must succeed, and may wait for pods."""
    return output(command, subprocess.run(command, input=input, text=True, capture_output=True, timeout=TIMEOUT_S, check=False))
