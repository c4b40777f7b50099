//go:build servers

package testenv

import (
	"path/filepath"
	"testing"
)

func TestServerEndsWithItsLifeline(t *testing.T) {
	p := launch(t, filepath.Join(t.TempDir(), "log"), nil, "sleep", "300")
	p.lifeline.Close() // as the end of this process would
	<-p.done
	if state := p.cmd.ProcessState.String(); state != "signal: killed" {
		t.Error(state)
	}
}
