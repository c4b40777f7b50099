package commands

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestPathsKeepTheirBytes(t *testing.T) {
	s := startTestNode(t)
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("\xf7\xe8.raw", []byte("disk"), 0o600))
	testkit.Must(t, os.WriteFile("\xe9.yaml", []byte("data_dir: data"), 0o600))
	id := s.user("push -q \xf7\xe8.raw", 0)
	s.user("push -q \xf7\xe8.raw --if-changed", 0, id)
	s.user("push -q \xf7\xe8.raw --hide-others", 2, "needs --name")
	s.user("pull -q \xf7\xe8.raw \xe9.raw", 0)
	s.user("attach --folder \xe9 "+id, 2, "set --socket")
	s.check(strings.Fields("db sync --config \xe9.yaml --set data_dir=\xe9.data"), 0)
	s.check(strings.Fields("db backup \xe9.backup --set data_dir=\xe9.data"), 0)
	for _, name := range []string{"\xe9.raw", "\xe9.data", "\xe9.backup"} {
		_, err := os.Stat(name)
		testkit.Must(t, err)
	}
}

// The test needs processes, because all goroutines share the local zone.
func TestTimeZoneMayBeRuleOfPOSIX(t *testing.T) {
	if want := os.Getenv("WANT_TIMES"); want != "" {
		useZoneRule(os.Getenv("TZ"))
		winter := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
		if got := winter.Local().Format("15:04 ") + winter.AddDate(0, 6, 0).Local().Format("15:04"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		return
	}
	for tz, want := range map[string]string{
		"JST-9": "21:00 21:00", "<+0530>-5:30": "17:30 17:30", "CET-1CEST,M3.5.0,M10.5.0/3": "13:00 14:00",
		"UTC+3": "09:00 09:00", "Etc/GMT-2": "14:00 14:00", "Asia/Tokyo": "21:00 21:00", "1 wrong": "12:00 12:00",
	} {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "TZ="+tz, "WANT_TIMES="+want)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %s", tz, out)
		}
	}
}
