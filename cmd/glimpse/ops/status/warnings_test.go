package status

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestWarningsOfTheLogAreKept(t *testing.T) {
	var out bytes.Buffer
	w := &Warnings{}
	log := slog.New(w.Attach(slog.NewTextHandler(&out, nil)))
	log.Info("started")
	log.With("store", "main").WithGroup("g").Warn("slow", "took", 3)
	log.Warn("slow", "took", 4)
	log.Error("broken", "error", strings.Repeat("x", 10<<10))
	l := w.List()
	if len(l) != 2 || l[0].Level != "error" || l[0].Message != "broken" || len(l[0].Details) > maxMessage+3 {
		t.Fatalf("%+v", l)
	}
	if l[1].Count != 2 || l[1].Details != "took=4" {
		t.Errorf("%+v", l[1])
	}
	if strings.Count(out.String(), "\n") != 4 || !strings.Contains(out.String(), "store=main g.took=3") {
		t.Errorf("the log has changed: %s", out.String())
	}
	for i := range 100 {
		log.With("n", i).Warn(fmt.Sprint("warning ", i)) //nolint:sloglint // equal messages would be counted
	}
	if l := w.List(); len(l) != maxWarnings || l[0].Details != "n=99" {
		t.Errorf("%d warnings, first %+v", len(l), l[0])
	}
}
