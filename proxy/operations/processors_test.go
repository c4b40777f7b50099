package operations

import (
	"bytes"
	"io"
	"runtime"
	"testing"
	"testing/iotest"

	"glimpse/bench/testkit"
)

// useTwoProcessors lets a test start like a node on 2 cores.
func useTwoProcessors(t *testing.T) (usual int) {
	t.Setenv("GOMAXPROCS", "")
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	runtime.SetDefaultGOMAXPROCS()
	return runtime.GOMAXPROCS(2)
}

// processorsProbe is an empty part of a body. It notes the number of processors when the upload reaches it.
type processorsProbe struct{ found *int }

func (p processorsProbe) Read([]byte) (int, error) {
	*p.found = runtime.GOMAXPROCS(0)
	return 0, io.EOF
}

func TestOnlyLargeUploadHasSpareProcessors(t *testing.T) {
	for name, end := range map[string]io.Reader{"complete": bytes.NewReader(nil), "cut": iotest.ErrReader(io.ErrUnexpectedEOF)} {
		t.Run(name, func(t *testing.T) {
			usual := useTwoProcessors(t)
			defer func(size int64) { largeUpload = size }(largeUpload)
			largeUpload = 1000
			b := newBench(t, nil)
			var early, late int
			body := io.MultiReader(bytes.NewReader(make([]byte, 500)), processorsProbe{&early},
				bytes.NewReader(make([]byte, 1000)), processorsProbe{&late}, end)
			if _, err := b.upload(b.queued(nil), body, -1); name == "complete" {
				testkit.Must(t, err)
			}
			if after := runtime.GOMAXPROCS(0); early != 2 || late != 4 || after != usual {
				t.Errorf("%d processors at first, then %d, and %d after the upload", early, late, after)
			}
		})
	}
}

func TestUploadsShareSpareProcessors(t *testing.T) {
	useTwoProcessors(t)
	var p processors
	p.add()
	p.add()
	p.remove()
	if n := runtime.GOMAXPROCS(0); n != 4 {
		t.Errorf("the second upload has %d processors", n)
	}
	p.remove()
}

func TestVariableForProcessorsIsRespected(t *testing.T) {
	useTwoProcessors(t)
	t.Setenv("GOMAXPROCS", "2")
	var p processors
	p.add()
	during := runtime.GOMAXPROCS(0)
	p.remove()
	if after := runtime.GOMAXPROCS(0); during != 2 || after != 2 {
		t.Errorf("%d processors during the upload, and %d after it", during, after)
	}
}
