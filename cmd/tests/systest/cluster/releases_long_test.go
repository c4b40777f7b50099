//go:build long

package cluster

import (
	"testing"

	"glimpse/bench/testenv"
)

func TestDataOfOlderReleasesIsUpgraded(t *testing.T) {
	t.Parallel()
	checkUpgrades(t, testenv.Releases()[recentReleases:])
}
