package node

import (
	"testing"

	"glimpse/cmd/tests/systest/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }
