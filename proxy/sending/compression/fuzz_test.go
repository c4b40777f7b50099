package compression

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// validOffer is an element of Accept-Encoding in the grammar of RFC 9110, section 12.5.3.
var validOffer = regexp.MustCompile(`^[ \t]*(?:([\w*+.-]+)(?:[ \t]*;[ \t]*[qQ]=(0(?:\.\d{0,3})?|1(?:\.0{0,3})?))?)?[ \t]*$`)

// readWeights returns false for a header without one clear meaning.
func readWeights(header string) (weights map[string]float64, ok bool) {
	weights = map[string]float64{}
	for offer := range strings.SplitSeq(header, ",") {
		m := validOffer.FindStringSubmatch(offer)
		if m == nil {
			return nil, false
		}
		name := strings.ToLower(m[1])
		if _, isRepeated := weights[name]; isRepeated && name != "" {
			return nil, false
		}
		weights[name], _ = strconv.ParseFloat(cmp.Or(m[2], "1"), 64)
	}
	return weights, true
}

func FuzzAcceptEncoding(f *testing.F) {
	for _, header := range []string{
		"gzip, deflate, br, zstd", "zstd;q=0, GZIP", "zstd ; Q=0.5,,gzip;q=0.9", "gzip;q=0.1, identity",
		"*", "x-gzip", "zstd;q=NaN", "gzip;a=b",
	} {
		f.Add(header, uint8(0))
		f.Add(header, uint8(1))
	}
	f.Fuzz(func(t *testing.T, header string, configuration uint8) {
		codings := [][]string{{"zstd", "gzip"}, {"gzip", "zstd"}, {"zstd"}, nil}[configuration%4]
		got := string(Settings{Codings: codings}.Choose(header))
		if got != "" && (!slices.Contains(codings, got) || !strings.Contains(strings.ToLower(header), got)) {
			t.Errorf("%q gets %q from a node with %q", header, got, codings)
		}
		weights, ok := readWeights(header)
		if !ok || len(codings) == 0 {
			return
		}
		want := slices.MaxFunc(codings, func(a, b string) int { return cmp.Compare(weights[a], weights[b]) }) // the first of equal ones
		if weights[want] == 0 || weights[want] < weights["identity"] {
			want = ""
		}
		if got != want {
			t.Errorf("%q gets %q from a node with %q, want %q", header, got, codings, want)
		}
	})
}
