package commands

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/cmd/glimpse/client/imageapi"
)

func TestAttachRefusesSocketThatQemuCannotOpen(t *testing.T) {
	c := attachCmd{Image: "5a3c2a0e-6c2c-4c6b-8f0a-2f6d3c1f7a11", Folder: t.TempDir(), Socket: "/" + strings.Repeat("a", maxSocketPath)}
	if err := c.Run(t.Context(), io.Discard); imageapi.CodeOf(err) != imageapi.Usage || !strings.Contains(err.Error(), "--socket") {
		t.Error(err)
	}
}

// The folder of the default socket is only for the user of the command.
func TestAttachRefusesGroupThatCannotReachSocket(t *testing.T) {
	if code, _, errs := runCommand("attach", "x", "--group", "root"); code != 2 || !strings.Contains(errs, "--socket") {
		t.Errorf("exit code %d: %s", code, errs)
	}
}

// Later logins happen in the background, where nobody answers a question.
func TestAttachRemembersPasswordUntilItIsRefused(t *testing.T) {
	var status atomic.Int32
	keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
	}))
	defer keystone.Close()
	t.Setenv("OS_AUTH_URL", keystone.URL+"/v3")
	t.Setenv("OS_USERNAME", "demo")
	t.Setenv("OS_USER_DOMAIN_NAME", "Default")
	questions := 0
	logIn := repeatable(imageapi.Login{Ask: func(context.Context, string) (string, error) {
		questions++
		return "secret", nil
	}})
	for _, step := range []struct{ status, questions int }{{503, 1}, {503, 1}, {401, 1}, {503, 2}} {
		status.Store(int32(step.status))
		if _, err := logIn(t.Context()); questions != step.questions {
			t.Fatalf("%+v: %d questions: %v", step, questions, err)
		}
	}
}
