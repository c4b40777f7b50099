//go:build long

package commands

import (
	"fmt"
	"net/http"
	"testing"

	"glimpse/bench/testenv"
)

func startGlanceRegion(t *testing.T, release *testenv.GlanceRelease) region {
	k, dsn := testenv.Keystone(t), testenv.MariaDB(t)
	release.CreateTables(t, dsn)
	settings := fmt.Sprintf(testenv.GlanceWithKeystone, k.URL) +
		"\n[import_filtering_opts]\nallowed_hosts = [127.0.0.1]\nallowed_ports = []"
	glance := release.StartWorkers(t, 2, dsn, t.TempDir(), settings)
	r := region{glance.URL(""), map[string]http.Header{}, map[string]string{}}
	for user, login := range map[string][2]string{
		"admin": {"admin", "secret"}, "alice": {"demo", "demopw"}, "bob": {"alt", "altpw"},
	} {
		r.projects[user] = k.ProjectID(t, login[0])
		r.logins[user] = http.Header{"X-Auth-Token": {k.Token(t, login[0], login[1], login[0])}}
	}
	return r
}

// The first region has the newest Glance, and the second one has the installed release.
func TestNamesKeepThePromiseWithGlance(t *testing.T) {
	first, second := startGlanceRegion(t, testenv.NewestGlance), startGlanceRegion(t, testenv.InstalledGlance)
	t.Run("seeded", func(t *testing.T) { checkPromise(t, first, second) })

	former := startRegion
	t.Cleanup(func() { startRegion = former })
	startRegion = func(*testing.T) region { return first }
	for name, test := range map[string]func(*testing.T){
		"withdrawn": TestWithdrawnBuildStaysWithdrawn, "none": TestHidingTheOnlyVisibleBuildWithdrawsOnlyThisOne,
		"hidden": TestBuildIsHiddenUntilItIsChecked, "second": TestLaterPushWinsWithinOneSecond,
		"leftover": TestLeftoverIsShownOnlyAfterItsChecks, "interrupt": TestInterruptedJobKeepsBuildThatAnotherHasShown,
		"access": TestBuildTakesAccessAtTheTimeOfTheSwap, "losers": TestSuccessorNamesWhoLosesTheImage,
		"unchanged": TestUnchangedFileNeverWidensAccess, "dry": TestDryRunOfPushChangesNothing,
	} {
		t.Run(name, test)
	}
}
