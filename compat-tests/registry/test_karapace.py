"""sordini takes over a topic `_schemas` that Karapace has written."""

import contextlib
import json
import pathlib
from typing import Any

from harness import TESTS
from harness.checks import check_equal
from harness.nodes import require_clean_logs
from registry.broker import SCHEMA_NOT_FOUND, Broker

# Karapace goes on serving these after their hard delete. Confluent's registry does not.
ERASED_IDS = (9, 14, 16)


def test_take_over(processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    broker = Broker(processes, directory)
    broker.inherit("".join(lines("karapace-records.txt")))
    broker.start()
    responses = {path: json.loads(body) for path, body in (line.split("\t") for line in lines("karapace-responses.txt"))}
    for path, theirs in responses.items():
        require_response(broker, path, theirs)
        if "schema" in theirs:
            schema = {field: theirs[field] for field in ("schema", "schemaType", "references") if field in theirs}
            require_response(broker, f"/schemas/ids/{theirs['id']}", schema)
            # Karapace sorts the keys of a schema, and sordini's printer does not.
            found = broker.require("POST", f"/subjects/{theirs['subject']}?deleted=true", schema)
            check_equal(f"the id that a lookup of {path} finds", found["id"], theirs["id"])
            if not found.get("deleted"):
                again = broker.require("POST", f"/subjects/{theirs['subject']}/versions", schema)
                check_equal(f"{path}, registered again", (again["id"], again["version"]), (found["id"], found["version"]))
    for erased in ERASED_IDS:
        require_response(broker, f"/schemas/ids/{erased}", {"error_code": SCHEMA_NOT_FOUND})

    check_equal("a known schema's id", broker.require("POST", "/subjects/new-key/versions", {"schema": '"long"'})["id"], 15)
    # Karapace has this schema as id 5, spelled `{"type":"string"}`. Another spelling is found only in the subjects that have it.
    check_equal("a new id", broker.require("POST", "/subjects/new-value/versions", {"schema": '"string"'})["id"], max(ERASED_IDS) + 1)
    broker.require("DELETE", "/subjects/retired-value?permanent=true")
    broker.stop()
    broker.start()
    subjects = {*responses["/subjects?deleted=true"], "new-key", "new-value"} - {"retired-value"}
    require_response(broker, "/subjects?deleted=true", list(subjects))
    require_clean_logs([broker.node])


def require_response(broker: Broker, path: str, theirs: Any) -> None:
    """Karapace does not sort lists, and its objects have fewer fields."""
    ours = broker.request("GET", path)
    if isinstance(theirs, list):
        check_equal(path, ours, sorted(theirs, key=json.dumps))
    else:
        check_equal(path, {field: ours[field] for field in theirs if field in ours}, theirs)


def lines(name: str) -> list[str]:
    with (TESTS / "registry" / name).open(encoding="utf-8") as file:
        return [line for line in file if not line.startswith("#")]
