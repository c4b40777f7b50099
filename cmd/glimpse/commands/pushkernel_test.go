package commands

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyRefusedKernelsGetFormatAKI(t *testing.T) {
	s := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	t.Chdir(t.TempDir())
	web := httptest.NewServer(http.FileServer(http.Dir(".")))
	defer web.Close()
	start := "MZ" + strings.Repeat("\xff", 0x1fc)
	for name, data := range map[string]string{"x86": "\x55\xaa\xeb\x6aHdrS", "arm": "\x00\x00", "disk": "\x55\xaa"} {
		testkit.Must(t, os.WriteFile(name, []byte(start+data), 0o600))
	}
	check := func(s testService, args, disk, container string) {
		t.Helper()
		id := s.user("push -q "+args, 0)
		s.user("image show --json "+id, 0, `"disk_format": "`+disk, `"container_format": "`+container)
	}
	check(s, "x86", "aki", "aki")
	check(s, "arm", "raw", "bare")
	for _, source := range []string{"--disk-format aki ", "--disk-format aki --from " + web.URL + "/"} {
		for file, container := range map[string]string{"x86": "aki", "arm": "bare"} {
			check(s, source+file, "aki", container)
			check(s, source+file+" --id "+testkit.ID(t), "aki", container)
		}
	}
	s.user("push disk", 1, "safety checks")
	s.user("push x86 --disk-format raw", 1, "--container-format aki")
	s.user("push x86 --container-format bare", 1, "--container-format aki")
	if ids := s.user("image list --status queued --ids", 0); ids != "" {
		t.Errorf("these images remain: %s", ids)
	}
	check(startTestNode(t, "api.gpt_safety_checks_nonfatal=[mbr]"), "x86", "raw", "bare")
}
