// SPDX-License-Identifier: Apache-2.0

//go:build never

package robustness

// These imports make `go mod tidy` keep the modules that etcd's e2e and common tests need.
import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
)
