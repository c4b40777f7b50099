package identity

import (
	"testing"

	"glimpse/bench/testenv"
)

func TestMain(m *testing.M) {
	testenv.Main(m)
}
