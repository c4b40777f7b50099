package commands

import (
	"strings"
	"testing"
)

func TestServiceCommandsReportMissingNodeOnce(t *testing.T) {
	code, _, errs := runCommand("service", "run", "purger", "--set", "listen.ops=127.0.0.1:1")
	if code == 0 || strings.Count(errs, "no node answers") != 1 {
		t.Errorf("%d %s", code, errs)
	}
}
