package hostdisk

import (
	"net/http"
	"testing"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

func TestReadsFailOnlyIfTheImageStaysReplaced(t *testing.T) {
	refused := &imageapi.Error{Code: imageapi.Failed, Status: http.StatusPreconditionFailed}
	outage := &imageapi.Error{Code: imageapi.Unreachable, Status: http.StatusServiceUnavailable}
	var n Nodes
	now := time.Now()
	for i, c := range []struct {
		after time.Duration
		err   error
		want  bool
	}{
		{0, refused, false},
		{replacedTime, nil, false}, // only one node had an outdated record
		{0, refused, false},
		{replacedTime, outage, false},
		{0, refused, true},
		{time.Hour, refused, false},
	} {
		now = now.Add(c.after)
		if got := n.isReplaced(Image{ID: "a"}, c.err, now); got != c.want {
			t.Errorf("answer %d: %v", i+1, got)
		}
	}
}
