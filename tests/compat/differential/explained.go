// SPDX-License-Identifier: Apache-2.0

package main

import (
	"regexp"
	"slices"
	"strings"
)

func hasAny(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// explainError does it for what is refused by both.
func explainError(op Op, expected, got string) string {
	mayNot := []string{"key is not provided", "user name is empty", "user name not found", "invalid auth token",
		"permission denied", "corrupt cluster", "space exceeded"}
	isWrong := []string{"given member URLs are invalid", "request is too large", "too large lease TTL",
		"unknown method", "downgrade", "no password user", "watcher range is empty", "password length exceeds"}
	switch {
	case hasAny(expected, mayNot...) && hasAny(got, isWrong...), hasAny(expected, isWrong...) && hasAny(got, mayNot...):
		return "A request that is both invalid and unauthorized"
	case op.Name == "election" && hasAny(expected, "invalid auth token") && hasAny(got, "key is not provided"):
		return "A request that is both invalid and unauthorized"
	case op.Name == "odd body" && hasAny(expected, "received multiple request messages"):
		return "A second request on a RangeStream"
	case (op.Name == "learner" || op.Name == "own member") && hasAny(expected, "unhealthy cluster"):
		return "Adding a learner"
	case op.Name == "learner" && strings.HasPrefix(expected, "code 5: etcdserver: member not found"):
		return "Adding a member within a second of its removal"
	case hasAny(expected, "contains invalid UTF-8") && hasAny(got, "invalid wire-format data"):
		return "Error texts for malformed protobuf and JSON"
	case strings.HasSuffix(op.Name, " as JSON") && hasAny(expected, `"code":3,"message":"proto:`, "EOF") && hasAny(got, `"code":3`):
		return "Error texts for malformed protobuf and JSON"
	case op.Name == auth+"Authenticate" && hasAny(expected, "no password user") && hasAny(got, "authentication failed, invalid user"):
		return "Login of a user without a password"
	}
	return ""
}

var compactRevision = regexp.MustCompile(`compact_revision:-?\w+`)

// withoutCompactRevision is an answer of HashKV with all that must be the same.
func withoutCompactRevision(answer string) string {
	return strings.Join(strings.Fields(compactRevision.ReplaceAllString(answer, "")), " ")
}

var permissionType = regexp.MustCompile(`permType:\w+ `)

// rangesOf are those that a role has permissions for.
func rangesOf(answer string) []string {
	answer = strings.Join(strings.Fields(answer), " ")
	ranges := strings.Split(permissionType.ReplaceAllString(answer, ""), " perm:")
	slices.Sort(ranges)
	return slices.Compact(ranges)
}

// explain returns the line of docs/compatibility.md that explains a difference, or "".
func explain(op Op, expected, got string) string {
	if reason := explainError(op, expected, got); reason != "" {
		return reason
	}
	request := op.Show()
	switch strings.TrimSuffix(op.Name, " as JSON") {
	case "etcdserverpb.KV/Range":
		// The bytes behind it are a key that lies behind the end.
		if hasAny(request, "and the bytes \n\x01?") && (hasAny(expected, "permission denied") || hasAny(got, "permission denied")) {
			return "Authorization of a range that ends before it begins"
		}
	case auth + "Authenticate":
		if hasAny(request, strings.Repeat("u", 300)) && hasAny(got, "authentication failed, invalid user") {
			return "Size of users and roles"
		}
	case auth + "RoleGet":
		if slices.Equal(rangesOf(expected), rangesOf(got)) {
			return "A role's permissions on the same key"
		}
	case "etcdserverpb.Maintenance/HashKV":
		if !strings.Contains(expected, "hash:") {
			break
		}
		if strings.Contains(got, "compacted") || withoutCompactRevision(expected) == withoutCompactRevision(got) {
			return "HashKV at a compacted revision"
		}
	case "etcdserverpb.KV/RangeStream":
		if strings.Contains(request, "sort_target:") && strings.Contains(expected, "kvs:") && strings.Contains(got, "kvs:") {
			return "RangeStream with a sort target"
		}
	case "learner":
		if strings.Contains(request, ":99999") || strings.Contains(request, `at ["http://127.0.0.1:1" "http://127.0.0.1:1"]`) {
			return "URLs of members"
		}
	case "page":
		if strings.HasPrefix(expected, "404") && strings.HasPrefix(got, "405") {
			return "PUT on an unknown health check"
		}
		if strings.Contains(expected, "ALARM UNKNOWN") {
			return "Alarms of unknown types"
		}
	}
	return ""
}
