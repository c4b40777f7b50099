package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/registry/base/dial"
)

func answerDenied(message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s</Message></Error>", message)
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	const all = "read stat part"
	const denied = "User: hush is not authorized to perform: %s on resource: arn:aws:kms:r:1:key/hush"
	for name, c := range map[string]struct {
		h           http.HandlerFunc
		calls       string
		want, avoid string
		hasRemedy   bool
	}{
		"disabled key": {answerStatus(400, "KMS.DisabledException"), all, "KMS.DisabledException", "", true},
		"missing key":  {answerStatus(404, "kms:KeyNotFound"), "read part", "kms:KeyNotFound", "", true},
		"right for the key": {
			answerDenied(fmt.Sprintf(denied, "kms:Decrypt")), all, "right kms:Decrypt", "Object", false,
		},
		"other right":     {answerDenied(fmt.Sprintf(denied, "s3:GetObject")), "read stat", "s3:GetObject", "kms", false},
		"no message":      {answerDenied("hush"), "part", "s3:PutObject, and kms:Decrypt if", "", false},
		"clock":           {answerStatus(403, "RequestTimeTooSkewed"), all, "clocks", "right", false},
		"unknown account": {answerStatus(403, "InvalidAccessKeyId"), all, "InvalidAccessKeyId", "", false},
		"expired token":   {answerStatus(400, "ExpiredToken"), all, "ExpiredToken", "", false},
		"busy KMS":        {answerStatus(400, "KMS.ThrottlingException"), "read", backends.ErrSlowDown.Error(), "", false},
		"wild code":       {answerStatus(400, "KMS.hush hush"), all, "unnamed", "", false},
	} {
		s, _ := startFaultyServer(t, c.h)
		s.config.Retries = 0
		for call := range strings.FieldsSeq(c.calls) {
			var err error
			switch call {
			case "read":
				_, err = read(t.Context(), s, s.locator("k"), "", 0, 1)
			case "stat":
				_, err = s.Stat(t.Context(), s.locator("k"))
			default:
				_, err = (&upload{s: s, key: "k", id: "i"}).sendProtected(t.Context(), 1, [][]byte{{1}})
			}
			text := fmt.Sprint(err)
			if !strings.Contains(text, c.want) || c.avoid != "" && strings.Contains(text, c.avoid) ||
				strings.Contains(text, "hush") || errors.Is(err, backends.ErrNotFound) ||
				c.hasRemedy != (dial.Explain(err).Remedy != "") {
				t.Errorf("%s, %s: %v", name, call, err)
			}
		}
	}
}
