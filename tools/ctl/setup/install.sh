#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Installs one member of a Keyway cluster. Run it as root on a machine with the package keyway:
#
#     ssh root@HOST sh < install.sh
#     ssh root@HOST sh -s -- OPTION < install.sh
#
#     --replace           Stop another member or a single node in use on this machine, and set its data aside.
#     --discard-edits     Install the shared settings even if keyway.toml was edited on this machine.
#
# A later run updates the certificates, the member list, the site and role, and the shared settings. It never changes the
# engine or the directory of an existing store. This file contains private keys.
#
# The last line of the output is "Result: changed", "Result: unchanged" or, with a status other than 0, "Result: not
# applied". The line "Restart needed: yes" precedes it while the running member has older settings.
#
# The script arrives on the shell's standard input. Only its last line changes the machine, so a transfer that is cut
# short changes nothing.
set -eu
umask 027
name=@NAME@
token=@TOKEN@
config_dir=@CONFIG_DIR@
data_dir=@DATA_DIR@
# The lines of [cluster.members], and the names that must not be listed there any more.
members=@MEMBERS@
unlisted_names=@UNLISTED_NAMES@
# The line of [cluster] standby_peer_urls. It is empty if this member needs none.
standbys=@STANDBYS@
shared_config=@CONFIG@
# It is not empty for the first members of a split's target, which must not start before their restore.
awaits_restore=@AWAITS_RESTORE@
# It grows with each change of the CAs and CRLs.
trust_version=@TRUST_VERSION@

config=$config_dir/keyway.toml
# The last shared settings that this machine had. A difference from this file is a local edit.
baseline=$config_dir/keyway.toml.shared
# The run of the service that has older settings than keyway.toml.
outdated_run=$config_dir/keyway.toml.restart
# It exists until a new member has been enabled and started.
unfinished=$config_dir/keyway.toml.unfinished
version_file=$config_dir/tls/version
result=unchanged
unapplied=
invalid_settings_hint="Follow the advice above, copy a missing file to this machine, install a missing plugin's \
package, or correct shared.toml and run \`keywayctl cluster update\`. Then run this script again."

fail() { printf 'Error: %s\n' "$*" >&2; exit 1; }
warn() { printf 'Warning: %s\n' "$*" >&2; }

# Writes the text $2 to the file $1.new.
stage() {
  { printf '%s\n' "$2" > "$1.new" && chgrp keyway "$1.new"; } || fail "cannot write $1.new."
}

# Writes the text $2 to the file $1.
replace() {
  stage "$1" "$2"
  mv "$1.new" "$1"
}

# Does the same if the file has other contents, and counts that as a change.
put() {
  [ "$(cat "$1" 2> /dev/null)" != "$2" ] || return 0
  replace "$1" "$2"
  result=changed
}

identify_run() { systemctl show --property=InvocationID --value keyway; }

needs_restart() {
  [ -e "$outdated_run" ] && systemctl is-active --quiet keyway && [ "$(cat "$outdated_run")" = "$(identify_run)" ]
}

# The run is noted first, so that an interrupted script cannot hide the need for a restart.
put_config_for_restart() {
  earlier_run=$(cat "$outdated_run" 2> /dev/null) || earlier_run=none
  replace "$outdated_run" "$(identify_run)"
  put_config "$1" || { replace "$outdated_run" "$earlier_run" && return 1; }
}

report_result() {
  if [ "$1" -ne 0 ]; then result="not applied"; fi
  if needs_restart; then echo "Restart needed: yes"; fi
  echo "Result: $result"
}

# Writes the certificates and keys into the folder tls of the directory $1.
put_tls_files() {
  @PUT_TLS_FILES@
}

# Installs the text $1 as keyway.toml if keywayd accepts it. keywayd prints the reason otherwise.
put_config() {
  stage "$config" "$1"
  if ! keywayd --config "$config.new" --check-config > /dev/null; then
    rm "$config.new"
    return 1
  fi
  [ ! -e "$config" ] || cp -p "$config" "$config.previous" || fail "cannot write $config.previous."
  mv "$config.new" "$config" || fail "cannot write $config."
  result=changed
}

is_set() { grep -sF "\"$2\"" "$config" | grep -q "^[[:space:]]*$1[[:space:]]*="; }

# Prints the file $1 with the current members and standbys. With too short a list, nodes that lose their disks could
# bootstrap a second cluster. With too long a list, a restore creates voters that do not exist.
print_with_current_members() {
  MEMBERS=$members STANDBYS=$standbys UNLISTED=" $unlisted_names " awk '
    function name_of(line) { sub(/[ \t]*=.*/, "", line); gsub(/[ \t"\047]/, "", line); return line }
    FNR == 1 { ++pass }
    /^[ \t]*\[/ { in_list = /^[ \t]*\[cluster\.members\]/; in_cluster = /^[ \t]*\[cluster\]/ }
    in_cluster && name_of($0) == "standby_peer_urls" {
      if ($0 != ENVIRON["STANDBYS"]) next
      has_standbys = 1
    }
    in_list && /^[^#]*=/ {
      if (index(ENVIRON["UNLISTED"], " " name_of($0) " ") && !index(ENVIRON["MEMBERS"] "\n", $0 "\n")) next
      listed[name_of($0)] = 1
    }
    pass == 1 { next }
    { print }
    in_cluster && /^[ \t]*\[/ && !has_standbys && ENVIRON["STANDBYS"] != "" { print ENVIRON["STANDBYS"] }
    in_list && /^[ \t]*\[/ {
      count = split(ENVIRON["MEMBERS"], lines, "\n")
      for (i = 1; i <= count; ++i) if (!(name_of(lines[i]) in listed)) print lines[i]
    }' "$1" "$1"
}

# Prints the lines of the configuration $1 that give this member its site and role.
list_roles() {
  printf '%s\n' "$1" | awk '
    /^[ \t]*\[/ { in_cluster = /^[ \t]*\[cluster\]/ }
    in_cluster && /^[ \t]*(read_replica|site|join_only|leader_priority)[ \t]*=/'
}

# Copies a configuration from the standard input, with the site and role of the shared settings. It drops a line that an
# earlier script has generated and this one does not, and keeps a line that was added on this machine.
print_with_current_roles() {
  ROLES=$(list_roles "$shared_config") OLD=$(list_roles "$(cat "$baseline" 2> /dev/null)") awk '
    function name_of(line) { sub(/[ \t]*=.*/, "", line); gsub(/[ \t]/, "", line); return line }
    BEGIN {
      count = split(ENVIRON["ROLES"], roles, "\n")
      for (i = 1; i <= count; ++i) wanted[name_of(roles[i])] = roles[i]
    }
    /^[ \t]*\[/ { in_cluster = /^[ \t]*\[cluster\]/; if (in_cluster) header = NR }
    { lines[NR] = $0 }
    in_cluster && name_of($0) in wanted { lines[NR] = wanted[name_of($0)]; is_present[name_of($0)] = 1; next }
    in_cluster && /=/ && index("\n" ENVIRON["OLD"] "\n", "\n" $0 "\n") { delete lines[NR] }
    END {
      for (at = 1; at <= NR; ++at) {
        if (at in lines) print lines[at]
        if (at == header) for (i = 1; i <= count; ++i) if (!(name_of(roles[i]) in is_present)) print roles[i]
      }
    }'
}

# Prints the section [storage] of the configuration $1 if $2 is 1, and the rest if it is 0.
select_storage() {
  printf '%s\n' "$1" | awk -v wanted="$2" '/^[ \t]*\[/ { inside = /^[ \t]*\[+storage[].]/ } inside == wanted'
}

# Prints the engine and the directory that the configuration $1 names, unless they are the defaults.
name_store() {
  select_storage "$1" 1 | tr -d " \t\r\"'" | sed 's/#.*//' | grep -E '^(plugin|dir)=' |
    grep -vxF -e plugin=storage-lmdb -e "dir=$data_dir/storage" | LC_ALL=C sort
}

# Prints the directory of the store that the configuration $1 names.
locate_store() {
  store_dir=$(name_store "$1" | sed -n 's/^dir=//p')
  case $store_dir in /*) printf '%s\n' "$store_dir" ;; *) printf '%s\n' "$data_dir/${store_dir:-storage}" ;; esac
}

# Succeeds unless the files show that the member's store is not the one that $current names, but that of the configuration $1.
has_own_store() {
  own_dir=$(locate_store "$current")
  if [ ! -d "$own_dir" ]; then
    [ ! -d "$(locate_store "$1")" ]
  elif name_store "$current" | grep -q '^plugin='; then
    [ ! -e "$own_dir/data.mdb" ] && [ ! -e "$own_dir/encrypted/data.mdb" ]
  fi
}

# Prints the configuration $1. If it names another store than the member has, it gets the section [storage] of $current.
# Only `keywayctl store rewrite` converts a store, so the member could not start with another one.
print_with_own_store() {
  if [ "$(name_store "$1")" = "$(name_store "$current")" ] || ! has_own_store "$1"; then
    printf '%s\n' "$1"
  else
    printf '%s\n\n%s\n' "$(select_storage "$1" 0)" "$(select_storage "$current" 1)"
  fi
}

# Prints the configuration $1 for a comparison: each setting on one line after its section, sorted, and without comment
# lines. Sections of the same name are numbered.
list_settings() {
  printf '%s\n' "$1" | awk '
    { sub(/^[ \t]+/, ""); sub(/[ \t\r]+$/, "") }
    /^(#|$)/ { next }
    /^\[+[A-Za-z]/ { section = $1 (seen[$1]++ ? "#" seen[$1] : ""); printf "\n%s", section; next }
    /^[-A-Za-z0-9_.]+[ \t]*=|^"[^"]*"[ \t]*=/ { printf "\n%s %s", section, $0; next }
    { printf " %s", $0 }
    END { print "" }' | LC_ALL=C sort
}

have_same_settings() { [ "$(list_settings "$1")" = "$(list_settings "$2")" ]; }

# Succeeds if the configuration $3 has every change that leads from the configuration $1 to $2.
has_changes() {
  { list_settings "$1" | sed 's/^/1 /'; list_settings "$2" | sed 's/^/2 /'; list_settings "$3" | sed 's/^/3 /'; } | awk '
    { setting = substr($0, 3); has[$1, setting] = 1; all[setting] = 1 }
    END { for (setting in all) if (has[1, setting] != has[2, setting] && has[2, setting] != has[3, setting]) exit 1 }'
}

# Prints the options of the configuration $1 that name the CAs, the CRLs and the peer certificate.
list_trust_files() {
  printf '%s\n' "$1" | sed 's/#.*//' | tr -d " \t\r\"'" | grep -E '^((peer_)?(ca|crl)|peer_cert)_file=' | LC_ALL=C sort
}

report_edits() {
  warn "$config was edited, and differs from the shared settings. A replacement machine would get the shared ones."
  list_settings "$wanted" > "$config.new"
  list_settings "$(cat "$config")" | LC_ALL=C comm -3 - "$config.new" |
    sed 's/^\[/  only on this machine: [/; s/^\t/  only in shared.toml:  /' >&2
  rm "$config.new"
  echo "Copy the edits to shared.toml and run \`keywayctl cluster update\`. To discard the edits, run the script as:" \
    "ssh root@HOST sh -s -- --discard-edits < install.sh" >&2
}

update_config() {
  listed=$(print_with_current_members "$config")
  if [ "$listed" != "$(cat "$config")" ]; then
    if put_config "$listed"; then
      echo "Updated the member list."
    else
      warn "cannot update [cluster.members] in $config. Edit it by hand, so that it lists these members:
$members${standbys:+
Also set this option in [cluster]: $standbys}"
      unapplied="the member list was not updated."
    fi
  fi
  current=$(printf '%s\n' "$listed" | print_with_current_roles)
  earlier=
  [ ! -e "$baseline" ] || earlier=$(print_with_current_members "$baseline" | print_with_current_roles)
  wanted=$(print_with_own_store "$shared_config")
  [ "$wanted" = "$shared_config" ] ||
    echo "Kept this member's section [storage], which names another engine or directory than shared.toml."
  if have_same_settings "$listed" "$wanted"; then
    replace "$baseline" "$shared_config"
  elif [ "$option" = --discard-edits ] || have_same_settings "$current" "$wanted" ||
    { [ -n "$earlier" ] && have_same_settings "$current" "$(print_with_own_store "$earlier")"; }; then
    put_config_for_restart "$wanted" || fail "the shared settings were not installed. $invalid_settings_hint"
    replace "$baseline" "$shared_config"
    echo "Updated the settings. To apply them, restart one member at a time: systemctl restart keyway"
  else
    if [ "$current" != "$listed" ]; then
      put_config_for_restart "$current" || fail "the member's site and role were not installed. Correct $config," \
        "and run this script again."
      [ -z "$earlier" ] || replace "$baseline" "$earlier"
      echo "Updated the site and role. To apply them, restart one member at a time: systemctl restart keyway"
    fi
    report_edits
    if [ "$(list_trust_files "$current")" != "$(list_trust_files "$wanted")" ]; then
      unapplied="the edits name other CAs, CRLs or peer certificates, so revocations and rotations miss this member."
    elif [ -n "$earlier" ] && has_changes "$(print_with_own_store "$earlier")" "$wanted" "$current"; then
      replace "$baseline" "$shared_config"
    else
      unapplied="the new shared settings were not installed, because they would discard these edits."
    fi
  fi
}

refuse_without_replace() {
  fail "$1. Nothing was changed. Check that this is the right machine. To stop that member and set its data aside," \
    "run the script as: ssh root@HOST sh -s -- --replace < install.sh"
}

has_files() { [ -n "$(ls -A "$1" 2> /dev/null)" ]; }

# Prints the data directories with a store or a log that the installation would take out of service, one on each line.
list_used_directories() {
  old_dir=$(sed -n "s/^[[:space:]]*data_dir[[:space:]]*=[[:space:]]*[\"']\([^\"']*\).*/\1/p" "$config" 2> /dev/null) || true
  printf '%s\n' "${old_dir:-$data_dir}" "$data_dir" | sort -u | while IFS= read -r directory; do
    if has_files "$directory/storage" || has_files "$directory/log" || [ -e "$directory/proxy" ]; then
      printf '%s\n' "$directory"
    fi
  done
}

# Succeeds if the last note of the file revision-times in the directory $1 is later than revision 1. See
# host/times/time_file.h. A running node saves its notes within a second.
has_recorded_write() {
  [ -e "$1/revision-times" ] || return 1
  sleep 1
  [ "$(wc -c < "$1/revision-times")" -ge 44 ] &&
    tail -c 28 "$1/revision-times" | od -An -N8 -tu8 | awk '{ exit $1 <= 1 }'
}

# Succeeds only if keywayd reads all data of the stopped node in the directory $1, and finds no writes in it.
is_untouched() {
  for file in "$1"/storage/removed-* "$1"/log/removed-*; do [ ! -e "$file" ] || return 1; done
  [ "$(keywayctl member recover --config "$config" --data-dir "$1" --dry-run --write-out=json 2> /dev/null |
    tr -d ' {}' | tr , '\n' | grep -cxE '"revision":1|"leases":0|"users_roles_and_rules":0|"is_damaged":false')" = 4 ]
}

# Stops the packaged node and deletes its empty store, beside which an encrypted member would not start. It fails if the
# node has been written to. Only a stopped node can be read completely, so keys in use are looked for first.
discard_untouched_node() {
  used=$(list_used_directories)
  [ -n "$used" ] || return 0
  problem="the cluster would start without the data in $used, which has been written to or cannot be checked"
  if [ ! -e "$config" ] || [ ! -d "$used" ] || has_recorded_write "$used"; then # Two lines name no directory.
    refuse_without_replace "$problem"
  fi
  was_active=$(systemctl is-active --quiet keyway && echo yes) || true
  systemctl stop keyway
  if ! is_untouched "$used"; then
    [ -z "$was_active" ] || systemctl start --no-block keyway
    refuse_without_replace "$problem"
  fi
  for file in storage log flight-record plugin-fault revision-times has-data cluster-token proxy; do rm -rf "${used:?}/$file"; done
}

check_data_directory() {
  # Every data directory of Keyway has the file "proxy" or the directory "storage".
  if [ ! -e "$data_dir/proxy" ] && [ ! -d "$data_dir/storage" ]; then
    for file in "$data_dir"/*; do
      case ${file##*/} in lost+found | before-cluster-* | flight-record | plugin-fault | revision-times | has-data | '*') continue ;; esac
      fail "the data directory contains $file, which is not Keyway's. Nothing was changed."
    done
  fi
}

set_old_files_aside() {
  systemctl stop keyway
  stamp=before-cluster-$(date +%Y%m%d-%H%M%S)
  [ ! -e "$config" ] || cp -p "$config" "$config.$stamp"
  (umask 022 && mkdir -p "$data_dir")  # The user keyway must be able to enter new parent directories.
  chmod 700 "$data_dir"
  chown keyway:keyway "$data_dir"
  for file in "$data_dir"/*; do
    case ${file##*/} in lost+found | before-cluster-* | '*') continue ;; esac
    if [ ! -d "$data_dir/$stamp" ]; then
      mkdir "$data_dir/$stamp"
      chown keyway:keyway "$data_dir/$stamp"  # An encrypted node checks whether it holds clear text.
      printf 'Moved the previous data to %s. Delete it when you no longer need it.\n' "$data_dir/$stamp"
    fi
    mv "$file" "$data_dir/$stamp/"
  done
}

# Returns whether keywayd accepts the shared settings with the new certificates. It changes no file of the service.
check_shared_settings() (
  scratch=$(mktemp -d) || exit 1
  trap 'rm -rf "$scratch"' EXIT
  mkdir "$scratch/tls"
  printf '%s\n' "$shared_config" | FROM="\"$config_dir/tls/" TO="\"$scratch/tls/" awk '
    { at = index($0, ENVIRON["FROM"]) }
    at { $0 = substr($0, 1, at - 1) ENVIRON["TO"] substr($0, at + length(ENVIRON["FROM"])) }
    { print }' > "$scratch/keyway.toml"
  put_tls_files "$scratch"
  keywayd --config "$scratch/keyway.toml" --data-dir "$scratch/data" --check-config > /dev/null
)

check_machine() {
  command -v keywayd > /dev/null || fail "keywayd is missing. Install the package keyway on this machine first."
  case $config_dir in /*) ;; *) fail "--config-dir is the relative path $config_dir. Copy the files by hand." ;; esac
  case $data_dir in /*) ;; *) fail "--data-dir is the relative path $data_dir. Copy the files by hand." ;; esac
  # The script's checks protect the service's data only if they read the service's configuration.
  if [ "${config_dir%/}" != /etc/keyway ] &&
    ! systemctl show --property=ExecStart keyway | grep -qF "${config_dir%/}/keyway.toml"; then
    fail "the service keyway does not read ${config_dir%/}/keyway.toml. Nothing was changed. Set that file in" \
      "ExecStart and ExecReload with: systemctl edit keyway"
  fi
}

report_stopped_service() {
  echo "The service is not running.${awaits_restore:+ Restore the data of the split first, unless other members have it.}" \
    "Start it with: systemctl start keyway"
}

start_new_member() {
  result=changed
  rm -f "$outdated_run"
  systemctl enable --quiet keyway
  if [ -n "$awaits_restore" ]; then
    printf 'Installed the member %s.\n' "$name"
    report_stopped_service
  else
    systemctl start --no-block keyway
    printf 'Started the member %s.\n' "$name"
  fi
  rm "$unfinished"
}

install_member() {
  trap 'report_result $?' EXIT
  option=${1:-}
  case $option in '' | --replace | --discard-edits) ;; *) fail "$option is not --replace or --discard-edits." ;; esac
  check_machine
  is_new=yes
  if is_set token "$token" && is_set name "$name"; then
    is_new=
  elif [ -e "$config" ] && ! is_set token keyway-default && [ "$option" != --replace ]; then
    problem="$config belongs to another cluster"
    if is_set token "$token"; then problem="this script is for $name, but this machine is another member"; fi
    refuse_without_replace "$problem"
  fi
  if [ -n "$is_new" ]; then
    check_data_directory
    if [ "$option" = --replace ]; then
      check_shared_settings || fail "the member was not started, and nothing was changed. $invalid_settings_hint"
    else
      discard_untouched_node
    fi
    set_old_files_aside
  fi
  if [ -z "$is_new" ] && [ -s "$version_file" ] && [ "$(cat "$version_file")" -gt "$trust_version" ]; then
    fail "this script is older than the installed CAs and CRLs, and could undo a revocation. Nothing was changed. Use the" \
      "current script. If you have restored the cluster's directory from a backup, repeat its later revocations, and" \
      "delete $version_file."
  fi
  (umask 022 && mkdir -p "$config_dir/tls")
  replace "$version_file" "$trust_version"
  put_tls_files "$config_dir"
  if [ -z "$is_new" ]; then
    [ "$result" = unchanged ] || printf 'Updated the certificates of %s.\n' "$name"
    update_config
    if [ -e "$unfinished" ]; then
      start_new_member
    else
      systemctl is-active --quiet keyway || report_stopped_service
    fi
    [ -z "$unapplied" ] || fail "$unapplied"
    return
  fi
  replace "$unfinished" ""
  put_config "$shared_config" || fail "the member was not started. $invalid_settings_hint"
  replace "$baseline" "$shared_config"
  start_new_member
}

install_member "$@"
