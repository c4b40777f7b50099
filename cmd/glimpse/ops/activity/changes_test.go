package activity

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
)

func TestChangesOfAllNodesNameTheirOwnGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		a, ask := nodes["a"], nodes["a"].Ask
		a.Ask = func(ctx context.Context, id string, question []byte) ([]byte, error) {
			switch id {
			case "off": // is silent
				<-ctx.Done()
				return nil, ctx.Err()
			case "old": // knows only transfers
				return ask(ctx, "b", bytes.ReplaceAll(question, []byte("Changes"), []byte("Unknown")))
			}
			return ask(ctx, id, question)
		}
		nodes["b"].History.AddChange(history.Transfer{Image: "x"}, "create", "golden", nil)
		time.Sleep(time.Second)
		a.History.AddChange(history.Transfer{Image: "x", User: "u"}, "delete", "", nil)
		began := time.Now()
		got, err := a.Search(t.Context(), history.Query{Images: []string{"golden"}, Limit: 10})
		testkit.Must(t, err)
		if len(got.Changes) != 2 || got.Changes[0].Node != "b" || got.Changes[1].User != "u" || len(got.Transfers) > 0 {
			t.Errorf("got %+v", got)
		}
		if len(got.Missing) != 2 || !strings.Contains(fmt.Sprint(got.ChangeCoverage.Missing), "old "+otherVersion) {
			t.Errorf("transfers lack %v, and changes lack %v", got.Missing, got.ChangeCoverage.Missing)
		}
		if took := time.Since(began); took > answerTime {
			t.Errorf("a silent node costs %v", took)
		}
		if got, err := a.Search(t.Context(), history.Query{SumBy: history.ByImage}); err != nil || len(got.Sums) > 0 {
			t.Errorf("the sums are %+v, %v", got.Sums, err)
		}
		_, err = a.Search(t.Context(), history.Query{Images: []string{"y"}})
		if !strings.Contains(fmt.Sprint(err), "node dead") {
			t.Errorf("an unknown name gives %v", err)
		}
	})
}
