package commands

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestNoCommandContactsTheCloudOfALeftOverOpenrc(t *testing.T) {
	logins := make(chan string, 100)
	staging := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		logins <- string(body)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer staging.Close()
	production := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("production gets %s %s", r.Method, r.URL)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer production.Close()
	t.Chdir(t.TempDir())
	clouds := fmt.Sprintf("clouds: {staging: {auth: {auth_url: '%s/v3', user_id: ci, password: of-staging}}}", staging.URL)
	testkit.Must(t, os.WriteFile("clouds.yaml", []byte(clouds), 0o600))
	for name, value := range map[string]string{
		"OS_CLOUD": "staging", "OS_AUTH_URL": production.URL + "/v3", "OS_IMAGE_ENDPOINT": production.URL,
		"OS_USER_ID": "admin", "OS_PASSWORD": "of-production", "OS_TOKEN": "of-production",
	} {
		t.Setenv(name, value)
	}
	expectLogin := func(command, result string) {
		t.Helper()
		if len(logins) != 1 {
			t.Fatalf("%s: %d logins at staging: %s", command, len(logins), result)
		}
		if login := <-logins; !strings.Contains(login, "of-staging") || strings.Contains(login, "of-production") {
			t.Errorf("%s: staging gets %s", command, login)
		}
	}
	for _, line := range []string{
		"push clouds.yaml", "pull a b", "image list", "image delete a", "image link a", "attach a --socket s",
		"replicate copy --from " + staging.URL + " --to staging",
	} {
		_, _, errs := runCommand(strings.Fields(line)...)
		expectLogin(line, errs)
	}
	_, err := mountCmd{}.logIn(t.Context(), loginFlags{}.login(), slog.New(slog.DiscardHandler))
	expectLogin("mount", fmt.Sprint(err))
}
