package importing

import (
	"strings"
	"testing"

	"glimpse/registry"
	"glimpse/registry/image"
)

const loginPage = "<!DOCTYPE html><html><body>Please sign in</body></html>"

func TestCheckedFileIsJudgedBeforeImageIsActive(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	disk := "disk" + strings.Repeat("\x00", 200_000)
	for _, c := range []struct {
		what, file, name, hash string
		message                string // of the failed task
		isWithheld             bool
	}{
		{what: "disk", file: disk, name: "a.raw", hash: sha256Of(disk)},
		{what: "page without a check", file: loginPage},
		{what: "page", file: loginPage, name: "a.raw", message: image.RefusedFilePrefix + `"a.raw" is no disk`},
		{what: "page with the hash of a disk", file: loginPage, name: "a.raw", hash: sha256Of(disk), message: sha256Of(loginPage)},
		{what: "archive", file: "\x1f\x8b\x08" + disk, name: "a.raw", isWithheld: true},
	} {
		m := n.queue()
		if s.web.data = c.file; c.hash != "" {
			m = s.expect(m, c.hash)
		}
		said := n.runImport(Request{Image: m, Method: WebDownload, URI: "http://mirror/a", CheckedName: c.name})
		m = s.get(m.ID)
		if isActive := m.Status == image.Active; isActive != (c.message == "") || !strings.Contains(said, c.message) {
			t.Errorf("%s: the image is %s: %s", c.what, m.Status, said)
		}
		if m.Hidden != c.isWithheld || c.isWithheld && (m.Visibility != image.Private || m.Properties[image.MisnamedProperty] == "") {
			t.Errorf("%s: the image is %s, hidden: %v, with %v", c.what, m.Visibility, m.Hidden, m.Properties)
		}
	}
}

func TestNodeThatTakesOverImportJudgesFile(t *testing.T) {
	s := newSite(t)
	s.web.data = loginPage
	n := s.start("n1")
	m := n.queue()
	r := Request{Image: m, Method: WebDownload, URI: "http://mirror/a", CheckedName: "a.raw", MustSucceed: true}
	stored := n.newJob(r, []string{"main"}).TaskRun // all that a node leaves to the others
	_, _, err := s.reg.StartTask(t.Context(), stored, false, func(m *image.Image, _ registry.StagedUpload) error {
		m.Properties[lockProperty] = stored.ID
		return m.SetStatus(image.Importing)
	})
	if err != nil {
		t.Fatal(err)
	}
	if task := s.wait(stored.ID); !strings.HasPrefix(task.Message, image.RefusedFilePrefix) || s.get(m.ID).Status != image.Queued {
		t.Errorf("the task has ended with %s: %s", task.Status, task.Message)
	}
}
