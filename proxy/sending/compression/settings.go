package compression

import (
	"slices"
	"strconv"
	"strings"
)

// Settings are keys in the section api of the configuration.
type Settings struct {
	// the node may compress whole downloads with these codings. Add gzip only if the network limits the speed. See
	// docs/direct-downloads.md#compression
	Codings []string `yaml:"compress_downloads" oneof:"zstd|gzip"`
	// further programs that decode compressed downloads, by their names in the header User-Agent, such as [curl]
	Decoders []string `yaml:"compress_clients" rare:"true"`
}

const (
	// glanceclient decodes the codings that it offers, and gives its callers only the decoded data.
	glanceclient = "python-glanceclient"
	// sdk offers the same codings, but its callers may read the undecoded response.
	sdk = "openstacksdk"
)

// Decodes reports whether the program with this User-Agent is known to decode the codings that it offers.
func (s Settings) Decodes(userAgent string) (known bool) {
	for product := range strings.FieldsSeq(userAgent) {
		name, _, _ := strings.Cut(product, "/")
		if slices.ContainsFunc(s.Decoders, func(d string) bool { return strings.EqualFold(d, name) || strings.EqualFold(d, product) }) {
			return true
		}
		//mutate:false TestOnlyNamedProgramsWithSDKDecode
		if strings.EqualFold(name, sdk) { // the further names are those of its libraries
			return false
		}
		known = known || strings.EqualFold(name, glanceclient)
	}
	return known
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
