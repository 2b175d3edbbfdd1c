# SPDX-License-Identifier: Apache-2.0
"""The licences of a distribution, and its SPDX document.

Source: SPDX specification 2.3; Debian's machine-readable copyright format 1.0.
"""

import datetime
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import urllib.parse

import elf
import lock
import sources
import tree

# Debian's short names that SPDX writes otherwise.
SPDX_NAMES = {
    "expat": "MIT", "apache-2": "Apache-2.0", "bsd-2-clause": "BSD-2-Clause", "bsd-3-clause": "BSD-3-Clause",
    "gpl-1+": "GPL-1.0-or-later", "gpl-2": "GPL-2.0-only", "gpl-2+": "GPL-2.0-or-later",
    "gpl-3": "GPL-3.0-only", "gpl-3+": "GPL-3.0-or-later",
    "lgpl-2": "LGPL-2.0-only", "lgpl-2+": "LGPL-2.0-or-later",
    "lgpl-2.1": "LGPL-2.1-only", "lgpl-2.1+": "LGPL-2.1-or-later", "lgpl-3": "LGPL-3.0-only",
    "lgpl-3+": "LGPL-3.0-or-later", "zlib": "Zlib", "isc": "ISC", "openldap-2.8": "OLDAP-2.8",
}  # fmt: skip
SAME_NAMES = {name.lower(): name for name in ["Apache-2.0", "MIT", "BSL-1.0", "Artistic-2.0", "CC0-1.0",
                                              *SPDX_NAMES.values()]}  # fmt: skip
GCC_LICENSE = "GPL-3.0-or-later WITH GCC-exception-3.1"


def ask_dpkg(*words):
    """Its answer for what it knows; it fails if anything else was asked for, too."""
    if not shutil.which("dpkg-query"):
        return []
    return subprocess.run(["dpkg-query", *words], capture_output=True, text=True).stdout.splitlines()


def packages_of(libraries):
    """The Debian package of each library: name -> (package, version). Others are in none."""
    # A package knows a file by its name, or by that from before /lib became a link to /usr/lib.
    names = {os.path.realpath(path): name for name, path in libraries.items()}
    names |= {real.removeprefix("/usr"): name for real, name in names.items()}
    owners = {}
    for line in ask_dpkg("--search", *names):
        package, file = line.split(": ")
        owners[names[file]] = package.split(":")[0]
    told = ask_dpkg("--show", "--showformat=${Package} ${Version}\\n", *set(owners.values()))
    versions = dict(line.split() for line in told)
    return {name: (package, versions[package]) for name, package in owners.items()}


def licence_of(package, text, extracted):
    """The SPDX expression for a package's copyright file.

    What has no SPDX name gets the file itself as its text.
    """
    names = []
    is_whole = text.startswith("Format: ")
    for name in re.findall(r"^License: *(\S.*)$", text, re.MULTILINE) if is_whole else []:
        for one in re.split(r",? +and +|,? +or +|, +", name, flags=re.IGNORECASE):
            known = SPDX_NAMES.get(one.lower()) or SAME_NAMES.get(one.lower())
            if known is None:
                is_whole = False
            elif known not in names:
                names.append(known)
    if not is_whole or not names:
        reference = "LicenseRef-Debian-" + re.sub("[^A-Za-z0-9.-]", "-", package)
        extracted[reference] = text
        names.append(reference)
    return " AND ".join(sorted(names))


def copyrights(packages, has_programs):
    """(package, version, text) of each, and of what the programs have from headers: keywayctl brings it."""
    for file in sorted((tree.PREFIX / "share/keyway/licenses").glob("*_*")) if has_programs else []:
        yield *file.name.split("_"), file.read_text()
    for package, version in sorted(packages):
        file = pathlib.Path("/usr/share/doc", package, "copyright")
        yield package, version, file.read_text() if file.exists() else ""


def describe_crate(crate, licences):
    """Copies the crate's licence texts into the folder `licences`, and returns its further SPDX fields."""
    for file in crate.license_files:
        tree.copy(file, licences / "crates" / f"{crate.name}-{crate.version}" / file.name)
    purl = {"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl",
            "referenceLocator": f"pkg:cargo/{crate.name}@{urllib.parse.quote(crate.version)}"}  # fmt: skip
    return {"externalRefs": [purl]} if crate.is_from_registry else {}


def copy_common_licences(text, licences):
    """Copies the texts that a copyright file names. Only Debian and the complete archive have them."""
    commons = re.findall(r"/(common-licenses/[\w.+-]*\w)", text)
    if re.search(r"Lesser\s+General\s+Public\s+License,\s+version\s+2\.1", text):  # libxcrypt names no file.
        commons.append("common-licenses/LGPL-2.1")
    for common in commons:
        for folder in (tree.PREFIX / "share/keyway/licenses", pathlib.Path("/usr/share")):
            if (folder / common).exists():
                tree.copy(folder / common, licences / common)
                break


def write(root, about, plugins, libraries, crates, time, has_programs=True):
    """Adds the licences and the document to the folder; returns what the lock says of the libraries."""
    known = packages_of(libraries)
    licences = root / "share/keyway/licenses"
    licences.mkdir(parents=True)
    shutil.copyfile(tree.PREFIX / "share/keyway/licenses/keyway", licences / "keyway")
    extracted, packages, listed, links = {}, [], [], []

    def add(name, version, licence, supplier, **more):
        identifier = f"SPDXRef-{len(packages)}-" + re.sub("[^A-Za-z0-9.-]", "-", name)
        packages.append(
            {
                "SPDXID": identifier,
                "name": name,
                "versionInfo": version,
                "supplier": supplier,
                "downloadLocation": "NOASSERTION",
                "filesAnalyzed": False,
                "licenseConcluded": "NOASSERTION",
                "licenseDeclared": licence,
                "copyrightText": "NOASSERTION",
                **more,
            }
        )
        return identifier

    whole = add(about["name"], about["version"], "NOASSERTION", "NOASSERTION")
    add("keyway", about["keyway"], "Apache-2.0", "Organization: The Keyway authors")
    for plugin in plugins:
        owner = add("plugin-" + plugin["id"], plugin["version"], plugin["license"] or "NOASSERTION", "NOASSERTION",
                    **sources.describe_for_spdx(plugin))  # fmt: skip
        for crate in crates.get(plugin["id"], []):
            more = describe_crate(crate, licences)
            links.append((owner, add(crate.name, crate.version, crate.license or "NOASSERTION", "NOASSERTION", **more)))
    for package, version, text in copyrights(set(known.values()), has_programs):
        (licences / package).write_text(text)
        copy_common_licences(text, licences)
        purl = {"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl",
                "referenceLocator": f"pkg:deb/debian/{package}@{version}"}  # fmt: skip
        if package == "gcc":  # The compiler is newer than Debian's, so no Debian package owns its runtime libraries.
            purl["referenceLocator"] = f"pkg:generic/gcc@{version}"
            add(package, version, GCC_LICENSE, "Organization: Free Software Foundation", externalRefs=[purl])
            continue
        licence = licence_of(package, text, extracted) if text else "NOASSERTION"
        add(package, version, licence, "Organization: Debian", externalRefs=[purl])
    for name, path in libraries.items():
        package, version = known.get(name, ("", ""))
        listed.append({"name": name, "package": package, "version": version})
        if not package:
            copied = root / "lib" / name  # Unless it is within a program.
            digest = lock.digest(copied if copied.exists() else path)
            checksum = {"algorithm": "SHA256", "checksumValue": digest}
            licence = GCC_LICENSE if name.startswith(elf.COMPILER_RUNTIME) else "NOASSERTION"
            add(name, "NOASSERTION", licence, "NOASSERTION", checksums=[checksum])
    created = datetime.datetime.fromtimestamp(time, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    content = hashlib.sha256(json.dumps([packages, about]).encode()).hexdigest()
    document = {
        "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT",
        "name": f"{about['name']}-{about['version']}",
        "documentNamespace": f"https://spdx.org/spdxdocs/{about['name']}-{about['version']}-{content}",
        "creationInfo": {"created": created, "creators": [f"Tool: keywayctl-{about['keyway']}"]},
        "packages": packages,
        "hasExtractedLicensingInfos": [{"licenseId": name, "extractedText": text}
                                       for name, text in extracted.items()],
        "relationships": [{"spdxElementId": "SPDXRef-DOCUMENT", "relationshipType": "DESCRIBES",
                           "relatedSpdxElement": whole}]
        + [{"spdxElementId": whole, "relationshipType": "CONTAINS", "relatedSpdxElement": package["SPDXID"]}
           for package in packages[1:]]
        + [{"spdxElementId": owner, "relationshipType": "STATIC_LINK", "relatedSpdxElement": crate}
           for owner, crate in links],
    }  # fmt: skip
    (root / "share/keyway/sbom.spdx.json").write_text(
        json.dumps(document, indent=1, ensure_ascii=False) + "\n"
    )
    return listed
