package compression

import "glimpse/proxy/reports/tally"

// The reasons why a download is not compressed.
var (
	NoCoding = tally.Reason{
		Name:   "no_coding",
		Remedy: "The client offers no coding of api.compress_downloads: install zstd for its urllib3, or add gzip on a slow network",
	}
	HTTP10 = tally.Reason{
		Name: "http_1_0", Remedy: "A proxy uses HTTP/1.0: change it to HTTP/1.1, in nginx with proxy_http_version 1.1",
	}
	SmallCache = tally.Reason{
		Name: "small_cache", Remedy: "The cache can't keep the compressed chunks: raise cache.disk.size",
	}
	FastConnection = tally.Reason{
		Name: "fast_connection", Remedy: "The connection is faster than the compressor or the image store", Expected: true,
	}
	DoesNotShrink = tally.Reason{
		Name: "does_not_shrink", Remedy: "The image shrinks by less than a tenth", Expected: true,
	}
	NoHash = tally.Reason{
		Name: "no_hash", Remedy: "The image has no hash with which the client could check the data", Expected: true,
	}
	OtherProgram = tally.Reason{
		Name: "other_program", Remedy: "The client is not glanceclient: name it in api.compress_clients if it decodes", Expected: true,
	}
	OtherRoute = tally.Reason{
		Name: "other_route", Remedy: "Links and converted disks are never compressed", Expected: true,
	}
	Range = tally.Reason{
		Name: "range", Remedy: "The request has a range or If-Match, which refer to the uncompressed data", Expected: true,
	}
)

// Reasons lists all reasons.
var Reasons = []tally.Reason{NoCoding, HTTP10, SmallCache, FastConnection, DoesNotShrink, NoHash, OtherProgram, OtherRoute, Range}

// Skip counts a download that is not compressed.
func (s *Service) Skip(why tally.Reason, address string) { s.tally.Skip(why, address) }
