//go:build long

package sqlstore

import "testing"

func TestManyRandomClouds(t *testing.T) { runRandomClouds(t, 60) }
