package replicate

import (
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// isConverted reports whether a service has stored the raw disk in the uploaded file instead of the file.
func isConverted(m imageapi.Record) bool {
	return image.ParseUploadedFile(m.Text) != image.UploadedFile{}
}

// isConvertedByImport reports whether a plugin of the target has converted the data that a run has sent. Glance then
// keeps no hash of the received file.
func isConvertedByImport(source, copied imageapi.Record) bool {
	return readMark(copied).imported && !isConverted(copied) && swap.HasData(copied) &&
		copied.Text("disk_format") != source.Text("disk_format")
}

func isCopyOfData(source, copied imageapi.Record) bool {
	return hasSameData(source, copied) || isConvertedByImport(source, copied)
}

// currentFile describes the data that an image has now.
func currentFile(m imageapi.Record) image.UploadedFile {
	f := image.UploadedFile{Size: m.Size(), Checksum: m.Text("checksum")}
	if hash := m.Text("os_hash_value"); hash != "" {
		f.Hash = m.Text("os_hash_algo") + ":" + hash
	}
	return f
}

// listFiles returns the data of an image, and the file from which the data was converted.
func listFiles(m imageapi.Record) []image.UploadedFile {
	if isConverted(m) {
		return []image.UploadedFile{currentFile(m), image.ParseUploadedFile(m.Text)}
	}
	return []image.UploadedFile{currentFile(m)}
}

// hasSameData reports whether an image and its copy have the same file, or had it before a conversion in one of the clouds.
// A hash that differs counts more than a size that is equal.
func hasSameData(a, b imageapi.Record) bool {
	same := false
	for _, x := range listFiles(a) {
		for _, y := range listFiles(b) {
			p, q := comparableHashes(x, y)
			hasHashes := p != "" && q != ""
			switch {
			case hasHashes && strings.EqualFold(p, q):
				return x.Size == y.Size || x.Size == 0 || y.Size == 0 // a record may lack the size of its uploaded file
			case x.Size != y.Size:
			//mutate:false TestHashDecidesWhetherDataIsTheSame
			case hasHashes:
				return false
			default:
				same = true
			}
		}
	}
	return same
}

// comparableHashes returns hashes of two files with the same algorithm. One is "" if there are none.
func comparableHashes(x, y image.UploadedFile) (p, q string) {
	algoX, p := x.SplitHash()
	algoY, q := y.SplitHash()
	if p == "" || q == "" || algoX != algoY {
		return x.Checksum, y.Checksum
	}
	return p, q
}
