package imageapi

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/gophercloud/gophercloud/v2"
)

func TestOpenrcWithLineEndsOfWindowsLogsIn(t *testing.T) {
	c := newFakeCloud(t)
	check := func(want, warning string, variables ...string) {
		t.Helper()
		files := map[string]string{"clouds.yaml": "clouds: {c: {auth: {auth_url: HTTP/identity/v3, " + stagingUser + "}}}"}
		got, warnings, err := c.arrive(t, loginCase{Files: files, Variables: variables}, Login{})
		if err != nil || !strings.Contains(got, want) || !strings.Contains(warnings, warning) || warning == "" && warnings != "" {
			t.Errorf("%q: got %q, %q, %v", variables, got, warnings, err)
		}
	}
	check("password:hunter2}", "dos2unix",
		"OS_AUTH_URL=HTTP/identity/v3\r", "OS_USER_ID=u\r", "OS_PASSWORD=hunter2\r", "OS_PROJECT_ID=p\r", "OS_REGION_NAME=\r")
	check("password:hunter2}", "dos2unix", "OS_CLOUD=c\r")
	check(`password:hunter2\r}`, "", "OS_AUTH_URL=HTTP/identity/v3", "OS_USER_ID=u", "OS_PASSWORD=hunter2\r", "OS_PROJECT_ID=p")
}

func TestRefusalOfProxyIsNotBlamedOnKeystone(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusProxyAuthRequired)
	}))
	defer proxy.Close()
	at, err := url.Parse(proxy.URL)
	testkit.Must(t, err)
	c := newFakeCloud(t)
	defer func(before http.RoundTripper) { http.DefaultTransport = before }(http.DefaultTransport)
	http.DefaultTransport = &http.Transport{Proxy: http.ProxyURL(at), DisableKeepAlives: true}
	for _, site := range []string{"HTTP", "HTTPS"} {
		c.expect(t, "clouds.yaml", "", expectation{
			variables: "OS_USER_ID=u OS_PASSWORD=hunter2 OS_AUTH_URL=" + site + "/identity/v3", want: "the proxy wants a login",
		})
	}
}

func TestFailedDirectConnectionNamesAllProxy(t *testing.T) {
	_, direct := new(net.Dialer).DialContext(t.Context(), "tcp", testenv.FreeAddress(t))
	t.Setenv("all_proxy", "")
	for value, want := range map[string]bool{"": false, "socks5://user:hunter2@127.0.0.1:1": true} {
		t.Setenv("ALL_PROXY", value)
		text := unreachableError("Keystone", direct).Error()
		if strings.Contains(text, "ALL_PROXY") != want || strings.Contains(text, "hunter2") {
			t.Errorf("%q: %s", value, text)
		}
	}
	for _, other := range []error{&net.OpError{Op: "proxyconnect", Err: direct}, io.ErrUnexpectedEOF} {
		if text := unreachableError("Keystone", other).Error(); strings.Contains(text, "ALL_PROXY") {
			t.Error(text)
		}
	}
}

func TestRefusedLoginShowsKeystonesReason(t *testing.T) {
	for _, c := range []struct {
		status        int
		message, want string
		code          Code
	}{
		{401, "The password is expired", "401 Unauthorized: The password is expired", NotAllowed},
		{400, "Invalid input: hunter2 is too long", "400 Bad Request", NotAllowed},
		{429, "Too Many Requests", "Keystone is busy", Unreachable},
	} {
		err := keystoneError(gophercloud.ErrUnexpectedResponseCode{
			Actual: c.status, Body: []byte(`{"error": {"message": "` + c.message + `"}}`),
		})
		if CodeOf(err) != c.code || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%d: code %d: %v", c.status, CodeOf(err), err)
		}
	}
}
