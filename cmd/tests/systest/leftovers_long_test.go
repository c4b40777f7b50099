//go:build long

package systest

import "testing"

func TestManyDeletedImagesLeaveNothing(t *testing.T) { checkNothingLeft(t, 10_000) }
