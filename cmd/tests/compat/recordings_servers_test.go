//go:build servers

package compat

import (
	"errors"

	"glimpse/bench/testenv"
)

// readReferences returns the newest Glance, and one of 2022. Where their answers differ, the newest one is right,
// unless a client needs the old answer.
func readReferences() (newest, old *reference, err error) {
	newest, old = &reference{release: testenv.NewestGlance, version: "33"}, &reference{release: testenv.InstalledGlance, version: "25.1"}
	return newest, old, errors.Join(newest.read(), old.read())
}
