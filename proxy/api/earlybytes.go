package api

import (
	"glimpse/backends/httpread"
	"glimpse/proxy/upstream"
)

// checksDataItself reports whether the client is a command of Glimpse. A command compares each chunk with the manifest,
// or else the file with its hash. It also leaves a silent node after seconds, so it gets chunks while they arrive.
//
// A node in front of this one has the same User-Agent, but no manifest. It would pass wrong bytes on to its clients.
func (r *request) checksDataItself() bool {
	//mutate:replace cmd/tests/systest/integrity.TestWrongAnswerOfStoreCutsNoClient r.headerValues("Via") => nil
	return r.header("User-Agent") == httpread.OwnAgent && !upstream.HasPassedNode(r.headerValues("Via"))
}
