package inspect

import (
	"reflect"
	"strings"
	"testing"
)

// maxGap limits the gaps in the generated files. A VHDX with its tables fits into two gaps.
const maxGap = 256 << 10

// FuzzInspect builds a file of three pieces with zeros between them. It writes the file in
// two different divisions. Both must give the same valid result within bounded memory.
func FuzzInspect(f *testing.F) {
	for _, b := range sampleFiles() {
		if len(b) > 2*maxGap {
			continue // tested below
		}
		start, end := b[:min(len(b), 2048)], b[len(b)-min(len(b), tailSize):]
		mid := b[min(len(b), isoOffset):min(len(b), isoOffset+256)]
		f.Add(start, uint32(isoOffset-len(start)), mid, uint32(0), end, uint32(0), []byte{1, 200, 3})
	}
	x := madeVHDX(1<<30, 64<<10)
	le.PutUint64(x[vhdxRegions+16+32+16:], vhdxRegions+vhdxTableSize)
	f.Add(x[:512], uint32(vhdxRegions-512), x[vhdxRegions:vhdxRegions+256], uint32(vhdxTableSize-256),
		x[2<<20:2<<20+256], uint32(vhdxTableSize), []byte{255, 255})
	f.Fuzz(func(t *testing.T, start []byte, gap1 uint32, mid []byte, gap2 uint32, end []byte, gap3 uint32, cuts []byte) {
		if len(start)+len(mid)+len(end) > maxGap {
			return
		}
		var file []byte
		file = append(append(file, start...), make([]byte, gap1%(maxGap+1))...)
		file = append(append(file, mid...), make([]byte, gap2%(maxGap+1))...)
		file = append(append(file, end...), make([]byte, gap3%(maxGap+1))...)
		want := inspectData(file)
		got, memory := inspectInPieces(file, cuts)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("cut: %+v, whole: %+v", got, want)
		}
		if memory > maxMemory {
			t.Fatalf("%d bytes kept", memory)
		}
		checkResult(t, want)
	})
}

// inspectInPieces writes the file in pieces of the sizes in cuts, repeated a few hundred
// times, and then in pages.
func inspectInPieces(file, cuts []byte) (Result, int) {
	i := New()
	for n := 0; len(file) > 0; n++ {
		k := 4099
		if len(cuts) > 0 && n < 600 {
			k = 1 + int(cuts[n%len(cuts)])*int(cuts[n%len(cuts)])
		}
		k = min(k, len(file))
		_, _ = i.Write(file[:k])
		file = file[k:]
	}
	return i.Finish(), i.memory()
}

// checkResult checks properties of every Result.
func checkResult(t *testing.T, r Result) {
	t.Helper()
	if r.VirtualSize < -1 || r.Format == "" || r.Ambiguous != strings.Contains(r.Format, "+") {
		t.Fatalf("%+v", r)
	}
	if (r.CheckSafety(nil) != nil) != (len(r.Problems) > 0) {
		t.Fatalf("%+v: %v", r, r.CheckSafety(nil))
	}
	if (r.CheckFormat(r.Format) != nil) != r.Ambiguous || (r.CheckFormat("raw") != nil) != r.Ambiguous {
		t.Fatalf("%+v", r)
	}
}
