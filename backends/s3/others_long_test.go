//go:build long

package s3

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// defaultConfig returns a configuration with only the usual keys.
func defaultConfig(s *testenv.S3Server) Config {
	c := config(s.URL, s.Access, s.Secret)
	c.ConditionalWrites = Auto
	return c
}

func TestMinIO(t *testing.T) {
	s := testenv.MinIO(t)
	runSuite(t, config(s.URL, s.Access, s.Secret), Open)
}

func TestSeaweedFS(t *testing.T) { runSuite(t, defaultConfig(testenv.SeaweedFS(t)), Open) }

func TestRclone(t *testing.T) { runSuite(t, defaultConfig(testenv.Rclone(t)), Open) }

func TestGarage(t *testing.T) {
	c := defaultConfig(testenv.Garage(t))
	s := openStore(t, c)
	_, statErr := s.Stat(t.Context(), s.locator("k"))
	for _, err := range []error{statErr, useStore(t, s, []byte("data"))} {
		if err == nil || !strings.Contains(err.Error(), "set the key region of the store to "+testenv.GarageRegion) {
			t.Errorf("without a region: %v", err)
		}
	}
	c.Region = testenv.GarageRegion
	runSuite(t, c, Open)
}
