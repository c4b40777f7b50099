package settings

import "testing"

func TestSizesMeanWhatPeopleWrite(t *testing.T) {
	for text, want := range map[string]Size{
		"4096": 4096, "0": 0, "1.5GiB": 3 << 29, "1.5 GiB": 3 << 29, "50mib": 50 << 20, "2G": 2e9, "2Gi": 2 << 30, "1TB": 1e12,
		"1,5GiB": -1, "1,024": -1, "1.000.000": -1, "": -1, "-1": -1, "1 GiB x": -1, "GiB": -1, "9EiB": -1, "1e3": -1, "0x10": -1,
	} {
		got := Size(-1)
		if err := got.UnmarshalText([]byte(text)); got != want || (err == nil) != (want >= 0) {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
}

func FuzzSize(f *testing.F) {
	f.Add("1.5GiB")
	f.Fuzz(func(t *testing.T, text string) {
		var s Size
		if err := s.UnmarshalText([]byte(text)); err == nil && s < 0 {
			t.Errorf("%q: %d", text, s)
		}
	})
}
