package byterange

import "testing"

func FuzzRange(f *testing.F) {
	for _, s := range []string{"bytes=0-0", "bytes=-5", "bytes=5-", "bytes=5-2", "bytes=0-1,2-3", "bytes=", "lines=1-2", "bytes=99999999999999999999-", "bytes 0-4/*", "bytes -5/10", "bytes 1-2/10"} {
		f.Add(s, int64(1024))
		f.Add(s, int64(0))
	}
	f.Fuzz(func(t *testing.T, h string, size int64) {
		if size < 0 {
			return
		}
		for _, parse := range []func(string, int64) (Range, error){Parse, ParseContentRange} {
			s, err := parse(h, size)
			if err == nil && (s.Off < 0 || s.N <= 0 || s.Off+s.N > size || s.Off+s.N < 0) {
				t.Errorf("%q of %d: %+v", h, size, s)
			}
		}
	})
}
