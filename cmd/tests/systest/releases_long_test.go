//go:build long

package systest

import (
	"testing"

	"glimpse/bench/testenv"
)

func TestDataOfOlderReleasesIsUpgraded(t *testing.T) {
	t.Parallel()
	checkUpgrades(t, testenv.Releases()[recentReleases:])
}
