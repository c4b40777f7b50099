//go:build long

package stores

import "testing"

func TestManyDeletedImagesLeaveNothing(t *testing.T) { checkNothingLeft(t, 10_000) }
