package diagnosis

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

func TestMissingStoresAreLogged(t *testing.T) {
	r := sqltest.New(t, time.Minute)
	for _, store := range []string{"main", "attic", "attic", "Cellar"} {
		m := image.Image{ID: uuid.New().String(), Status: image.Active, Visibility: image.Private}
		m.Locations = []image.Location{{URL: secret.Text("s3://x/" + m.ID), Metadata: map[string]string{"store": store}, Status: "active"}}
		if _, err := r.Create(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	c := config.Default()
	var log bytes.Buffer
	LogMissingStores(t.Context(), c, r, r, slog.New(slog.NewTextHandler(&log, nil)))
	if !strings.Contains(log.String(), `missing="[Cellar attic]" configured=[main]`) {
		t.Error(log.String())
	}
	log.Reset()
	c.Stores["attic"], c.Stores["Cellar"] = config.Store{"type": "file"}, config.Store{"type": "file"}
	if LogMissingStores(t.Context(), c, r, r, slog.New(slog.NewTextHandler(&log, nil))); log.Len() > 0 {
		t.Errorf("although nothing is missing: %s", log.String())
	}
}
