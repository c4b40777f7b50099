package compression

import (
	"slices"
	"strconv"
	"strings"
)

// Settings are keys in the section api of the configuration.
type Settings struct {
	// codings for whole downloads of clients that decode them. gzip pays only if the network is the limit. See docs/direct-downloads.md
	Codings []string `yaml:"compress_downloads" oneof:"zstd|gzip"`
	// further programs that decode compressed downloads, by their names in the header User-Agent, such as [curl]
	Decoders []string `yaml:"compress_clients" rare:"true"`
}

// knownDecoders decode the codings that they offer. Other programs that use the same libraries
// offer the codings too, but may read the undecoded response.
var knownDecoders = []string{"python-glanceclient", "openstacksdk"}

// Decodes reports whether the program with this User-Agent is known to decode the codings that it offers.
func (s Settings) Decodes(userAgent string) bool {
	for product := range strings.FieldsSeq(userAgent) {
		name, _, _ := strings.Cut(product, "/")
		matches := func(known string) bool { return strings.EqualFold(known, name) || strings.EqualFold(known, product) }
		if slices.ContainsFunc(knownDecoders, matches) || slices.ContainsFunc(s.Decoders, matches) {
			return true
		}
	}
	return false
}

// Choose returns the coding for a client with this Accept-Encoding, or "". Among the codings that the client names, its
// weights decide, and then the order of the configuration.
func (s Settings) Choose(acceptEncoding string) (best Coding) {
	weights := map[string]float64{}
	for offer := range strings.SplitSeq(strings.ToLower(acceptEncoding), ",") {
		name, parameter, hasWeight := strings.Cut(offer, ";")
		weight := 1.0
		if hasWeight {
			weight, _ = strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), 64) // malformed: 0
		}
		weights[strings.TrimSpace(name)] = weight
	}
	highest := 0.0
	for _, name := range s.Codings {
		if w := weights[name]; w > highest && w >= weights["identity"] {
			best, highest = Coding(name), w
		}
	}
	return best
}
