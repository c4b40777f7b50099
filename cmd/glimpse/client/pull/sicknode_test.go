package pull

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

func TestOrderedDownloadStaysWithNodeThatDelivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newNodePool(nil, []imageapi.Node{{URL: "silent"}, {URL: "healthy"}}, 1)
		d := orderedDownload{
			nodes: nodes, lastProgress: time.Now(),
			GiveUpTimeout: time.Hour,
		}
		for range 10 {
			testkit.Must(t, d.fetch(t.Context(), func(n *node) error {
				if time.Sleep(20 * time.Second); n.URL == "silent" {
					return errNoData
				}
				return nil
			}))
		}
		if d.report.FailedTransfers != 1 {
			t.Errorf("%d ranges have waited for the silent node", d.report.FailedTransfers)
		}
	})
}
