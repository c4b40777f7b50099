package compression

import "testing"

func TestOneProjectLeavesDecodersToOthers(t *testing.T) {
	all, taken := NewUploads("n", nil), 0
	for all.Begin(UploadID{}, "busy") != nil {
		taken++
	}
	if other := all.Begin(UploadID{}, "other"); taken != maxUploads*3/4 || other == nil {
		t.Errorf("one project has %d decoders, and another one has %v", taken, other)
	}
}
