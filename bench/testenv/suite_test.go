//go:build !servers && !long && !ceph

package testenv

import (
	"io"
	"strings"
	"testing"
)

func TestOtherProgramsAreRefusedWithoutTheTagServers(t *testing.T) {
	for name, use := range map[string]func(testing.TB){
		"Need":     func(t testing.TB) { Need(t, "sh") },
		"NeedFile": func(t testing.TB) { NeedFile(t, "/dev/null") },
		"Run":      func(t testing.TB) { Run(t, nil, "true") },
		"RunShell": func(t testing.TB) { RunShell(t, ".", "true") },
		"MariaDB":  func(t testing.TB) { newMariaDBServer(t) },
		"release":  func(t testing.TB) { BuildRelease(t, "2512499") },
		"WAN":      func(t testing.TB) { NewWAN(t) },
	} {
		err := RunStandalone(t.Context(), t.TempDir(), io.Discard, func(s *Standalone) error { use(s); return nil })
		if err == nil || !strings.Contains(err.Error(), "//go:build servers") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
