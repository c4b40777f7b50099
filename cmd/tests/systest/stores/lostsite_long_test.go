//go:build long

package stores

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The test follows "If a site is destroyed" in docs/sites.md. Then the site returns, with this version and with the last release.
func TestDestroyedSiteLosesLocationsAndKeepsData(t *testing.T) {
	dir := t.TempDir()
	s := startTwoSites(t, testenv.Binary(t), folderKeys(t.TempDir(), true), folderKeys(dir, true)+", keep: [{name: golden}]", folderTools(t, dir))
	files := map[string]string{}
	add := func(name string) string {
		id := s.Create(name, "raw")
		files[id] = s.newFile()
		s.atEast().Upload(id, files[id])
		return id
	}
	golden, early, late, only := add("golden"), add("early"), add("late"), add("only")
	s.run("store copy --to main "+golden+" "+early+" "+late, true)
	s.checkRefusal("store abandon tested", "The node east runs")

	s.east.Kill()
	for _, line := range []string{"cluster forget --zone east", "store abandon tested --dry-run"} {
		testkit.Eventually(t, func() (bool, string) {
			_, err := testenv.TryRun(t, nil, s.n.Binary(), append(strings.Fields(line), s.n.Args()...)...)
			return err == nil, fmt.Sprint(err)
		})
	}
	s.run("store abandon tested", true, "3 removed, 1 without another copy", only+` "only": stays`)
	s.Expect(204, "DELETE", "/v2/images/"+early, "")
	s.run("store forget tested --force", true)
	s.run("store abandon tested", true, "0 removed, 1 without another copy")
	if stores := s.Show(golden)["stores"]; stores != "main" {
		t.Errorf("the image lists the stores %v", stores)
	}

	returnWith := func(binary, deleted string) {
		s.east.SetBinary(binary)
		s.east.Start()
		defer s.east.Stop()
		nodetest.WaitForCluster(t, s.n, s.east)
		east := s.atEast()
		finishService(t, s.east, "keeper")
		east.run("store copy --to tested "+deleted, true)
		east.Expect(204, "DELETE", "/v2/images/"+deleted, "")
		testenv.TryRun(t, nil, binary, append([]string{"db", "check", "--delete-unused"}, s.east.Args()...)...) // names the objects
		east.passWeeks()
		east.run("store clean --idle 0s", true)
		for id, file := range files {
			s.checkObject(id, contentOf(t, file))
		}
		s.CheckDownload(only, files[only])
	}
	returnWith(testenv.Binary(t), late)
	returnWith(testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, golden)
}
