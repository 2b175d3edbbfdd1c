# SPDX-License-Identifier: Apache-2.0
"""Combines image archives of different architectures into one OCI archive with an image index.

combine_images.py OUTPUT INPUT...
"""

import hashlib
import io
import json
import sys
import tarfile
from typing import Any

INDEX_TYPE = "application/vnd.oci.image.index.v1+json"


def read_archive(path: str) -> dict[str, bytes]:
    with tarfile.open(path) as archive:
        return {entry.name: file.read() for entry in archive if (file := archive.extractfile(entry))}


def blob_path(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")


def combine(paths: list[str]) -> dict[str, bytes]:
    """Returns the files of the combined archive. The index takes the images' names."""
    files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}
    manifests: dict[str, Any] = {}
    versions = set()
    names = []
    for path in paths:
        archive = read_archive(path)
        files |= {name: data for name, data in archive.items() if name.startswith("blobs/")}
        entries = json.loads(archive["index.json"])["manifests"]  # Each tag has an entry for the same image.
        names = [entry.pop("annotations") for entry in entries]
        descriptor = entries[0]
        manifest = json.loads(archive[blob_path(descriptor["digest"])])
        config = json.loads(archive[blob_path(manifest["config"]["digest"])])
        if config["architecture"] in manifests:
            sys.exit(
                f"{path} is a second image for {config['architecture']}. Give one for each architecture."
            )
        versions.add(config["config"]["Labels"]["org.opencontainers.image.version"])
        descriptor["platform"] = {key: config[key] for key in ("architecture", "os")}
        manifests[config["architecture"]] = descriptor
    if len(versions) > 1:
        sys.exit(f"The images have the versions {', '.join(sorted(versions))}. Build them from one commit.")
    index = json.dumps(
        {"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [*manifests.values()]}
    ).encode()
    digest = "sha256:" + hashlib.sha256(index).hexdigest()
    files[blob_path(digest)] = index
    named = {"mediaType": INDEX_TYPE, "digest": digest, "size": len(index)}
    entries = [named | {"annotations": annotations} for annotations in names]
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": entries}).encode()
    return files


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    files = combine(sys.argv[2:])
    with tarfile.open(sys.argv[1], "w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


if __name__ == "__main__":
    main()
