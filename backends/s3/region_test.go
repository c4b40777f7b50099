package s3

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestWrongRegionIsNamed(t *testing.T) {
	inBody := func(code, region string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Region>%s</Region></Error>", code, region)
		}
	}
	const malformed, unknown = "AuthorizationHeaderMalformed", "check the keys region and endpoint of the store"
	for name, c := range map[string]struct {
		h   http.HandlerFunc
		end string
	}{
		"in the body":    {inBody(malformed, "garage"), "region of the store to garage"},
		"in a header":    {answerStatus(301, "PermanentRedirect", regionHeader, "eu-west-1"), "region of the store to eu-west-1"},
		"not named":      {answerStatus(400, malformed), unknown},
		"the own region": {inBody(malformed, "us-east-1"), unknown},
		"a wild name":    {inBody(malformed, "hush hush"), unknown},
		"another cause":  {inBody("InvalidRequest", "garage"), "status 400, InvalidRequest"},
	} {
		s, _ := startFaultyServer(t, c.h)
		if _, err := s.Stat(t.Context(), s.locator("k")); err == nil || !strings.HasSuffix(err.Error(), c.end) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
