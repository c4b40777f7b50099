//go:build long

package imageapi

import (
	"testing"

	"glimpse/bench/testenv"
)

func TestLoginsMeanTheSameAsForNewestLibraries(t *testing.T) {
	testenv.CachedFile(t, "openstack/usr/bin/openstack")
	compareLogins(t, testenv.NewestGlance, 100)
}
