package cachestore

import (
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
)

func TestBorrowersLeaveBuffersToUploadsAndDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, lent := openDiskLab(t, newSickDisk(t)), 0
		for b := l.Lend(); b != nil; b = l.Lend() {
			defer b.Release()
			lent++
		}
		if lent == 0 || lent != l.LendQuota() {
			t.Fatalf("%d buffers are lent, want %d", lent, l.LendQuota())
		}
		parts, err := l.NewWriter("upload", true).AcquireBuffers(t.Context(), l.UploadQuota())
		testkit.Must(t, err)
		for _, b := range parts {
			defer b.Release()
		}
		l.download("p:a", 6)
	})
}
