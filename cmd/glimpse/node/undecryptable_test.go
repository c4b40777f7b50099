package node

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestStatusNamesLocationThatStopsAllDeletions(t *testing.T) {
	n := startNode(t, discardLog())
	old := n.upload("old")
	_, err := n.db.Images.Update(t.Context(), old, func(m *image.Image) error {
		m.Locations = []image.Location{{URL: secret.Text(strings.Repeat("QUJD", 16)), Status: "active"}}
		return nil
	})
	testkit.Must(t, err)
	isNamed := func() bool { return strings.Contains(fmt.Sprint(n.status.NodeReport().Problems), old) }
	n.user().expect(204, "DELETE", "/v2/images/"+n.upload("new"), "")
	if n.db.Deletions.RecheckUndecryptable(t.Context()); !isNamed() {
		t.Error("the status does not name the image")
	}
	n.user().expect(204, "DELETE", "/v2/images/"+old, "")
	testkit.WaitUntil(t, "the problem ends", func() bool { return !isNamed() })
}
