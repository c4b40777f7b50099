package storage

import (
	"os"
	"testing"

	"glimpse/bench/testenv"
)

func TestMain(m *testing.M) {
	testenv.ClearSettings()
	code := m.Run()
	testenv.Stop()
	os.Exit(code)
}
