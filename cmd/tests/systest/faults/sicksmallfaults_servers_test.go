//go:build servers

package faults

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"

	"glimpse/bench/testenv"
	"glimpse/bench/testenv/faultfs"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// smallFaultRow has the small faults of one of the sickParts. All three nodes have each fault.
type smallFaultRow struct {
	mode   sickMode
	part   string
	faults []smallFault
}

// smallFault is a fault that must not spread.
type smallFault struct {
	name    string
	prepare func(*smallCell) // may be nil
	begin   faultStart
	request victimRequest
	answers []int // a request that meets the fault may fail with these statuses; 503 includes a cut download

	waits        bool   // a patient request waits until the fault ends
	isShort      bool   // the fault hits all calls for two seconds
	stopsUploads bool   // the other clients upload to the other store, if there is one
	namesImage   bool   // the status must name the victim's image
	namesKind    string // the status must have a problem of this kind
}

type (
	faultStart    func(*smallCell) (repair func())
	victimRequest func(context.Context, *smallCell, *sickNode) error
)

// The slowest rows come first.
var smallFaultRows = []smallFaultRow{
	{withDatabase, "s3", objectStoreFaults(faulttest.SlowDownAnswer, fillS3)},
	{withDatabase, "swift", objectStoreFaults(faulttest.RateLimited, fillSwift)},
	{withDatabase, "file", []smallFault{
		shortSilence, shortRefusal(502, 503),
		unreadable("object-fails", inVictimFile(faultfs.Fault{Errno: syscall.EIO, Call: faultfs.Read})),
		unreadable("object-denied", inVictimFile(faultfs.Fault{Errno: syscall.EACCES, Call: faultfs.Open})),
		unreadable("object-stale", inVictimFile(faultfs.Fault{Errno: syscall.ESTALE})),
		unreadable("object-hangs", inVictimFile(faultfs.Fault{SilentData: true})).after(chooseLargeImage),
		unreadable("object-open-hangs", inVictimFile(faultfs.Fault{Silent: true, Call: faultfs.Open})),
		lasting("upload-fails", inFolder(faultfs.Fault{Errno: syscall.EIO, Call: faultfs.Write, Path: victimPrefix}),
			victimUploads, 502, 503),
		lasting("upload-hangs", inVictimFile(faultfs.Fault{SilentData: true}), victimRepeatsUpload, 409, 502, 503).
			after(addQueuedImage),
		lasting("deletions-fail", inFolder(faultfs.Fault{Errno: syscall.EIO, Call: faultfs.Unlink, Path: victimPrefix}),
			victimDeletes, 502, 503),
		lasting("space-fails", inFolder(faultfs.Fault{Errno: syscall.EIO, Call: faultfs.StatFs}), victimUploads),
		unwritable("full", everywhere(fullFolder), "store_full", 413),
		unwritable("read-only", everywhere(readOnlyFolder), "store_read_only", 502, 503),
	}},
	{withGlimpse, "upstream", []smallFault{
		shortSilence, shortRefusal(502, 503), shortAnswer(faulttest.TooManyRequests, 429, 502, 503),
		lasting("object-fails", answering(isVictimData, faulttest.InternalError), victimDownloads, 500, 502, 503),
		lasting("object-hangs", answering(isVictimData, faulttest.NoAnswer), victimDownloads).waiting(),
		lasting("record-fails", answering(isVictimObject, faulttest.NotAvailable), victimDownloads, 503),
		oneCaller("caller-fails", faulttest.NotAvailable), oneCaller("caller-hangs", faulttest.NoAnswer).waiting(),
		lasting("deletions-fail", answering(isDeletion, faulttest.NotAvailable), victimDeletes, 503),
	}},
	{withDatabase, "database", []smallFault{
		shortSilence, shortRefusal(502, 503),
		lasting("record-locked", lockVictimRecord, victimTags, 503),
		lasting("tags-fail", inSession(refuseTags, "DROP TRIGGER no_tags"), victimTags, 500, 503),
		lasting("metadefs-hang", inSession("LOCK TABLES metadef_namespaces WRITE", "UNLOCK TABLES"),
			victimListsMetadefs, 503),
		unwritable("full", filling(fillDatabase), "database_refuses", 503),
	}},
	// The servers of http locations belong to users. The status names none of their faults, and a server that fails
	// several requests in a row is avoided as a whole.
	{withDatabase, "http", []smallFault{
		shortSilence, shortAnswer(faulttest.TooManyRequests),
		lasting("object-missing", answering(isVictimObject, faulttest.NoSuchKey), victimDownloads, 503),
		lasting("object-denied", answering(isVictimObject, faulttest.AccessDenied), victimDownloads, 503),
		lasting("object-hangs", answering(isVictimObject, faulttest.NoAnswer), victimDownloads, 503),
		lasting("server-refuses", everywhere(refusing), victimDownloads, 503).after(addVictimServer),
	}},
	{withDatabase, "keystone", []smallFault{
		shortSilence, shortRefusal(502, 503), shortAnswer(faulttest.TooManyRequests, 502, 503),
		lasting("caller-lost-trust", endVictimTrust, victimDownloads, 401),
		oneCaller("caller-fails", faulttest.InternalError), oneCaller("caller-hangs", faulttest.NoAnswer),
	}},
	{withDatabase, "cache", []smallFault{
		shortSilence, shortRefusal(),
		badChunkFiles("object-fails", faultfs.Fault{Errno: syscall.EIO}),
		badChunkFiles("object-hangs", faultfs.Fault{Silent: true}),
	}},
	{withGlance, "upstream", []smallFault{
		lasting("object-fails", answering(isVictimData, faulttest.InternalError), victimDownloads, 500, 502, 503),
		oneCaller("caller-fails", faulttest.NotAvailable),
	}},
	{withDatabase, "data", []smallFault{
		shortSilence, shortRefusal(),
		lasting("history-fails", inFolder(faultfs.Fault{Errno: syscall.EIO, Path: "history/"}), victimDownloads),
		lasting("history-hangs", inFolder(faultfs.Fault{SilentData: true, Path: "history/"}), victimDownloads),
	}},
	{withDatabase, "rbd", []smallFault{shortSilence, shortRefusal(502, 503)}},
	{withGlimpse, "data", []smallFault{shortSilence, shortRefusal(503)}},
	{withDatabase, "peers", []smallFault{shortSilence, shortRefusal()}},
	{withGlimpse, "peers", []smallFault{shortSilence, shortRefusal()}},
}

// objectStoreFaults returns the faults of S3 or Swift. With throttled, the server asks its clients to slow down.
func objectStoreFaults(throttled faulttest.FaultyAnswer, fill func(*sickCluster) func()) []smallFault {
	return []smallFault{
		shortSilence, shortRefusal(502, 503), shortAnswer(faulttest.NotAvailable, 502, 503),
		shortAnswer(throttled), shortAnswer(faulttest.TooManyRequests),
		unreadable("object-fails", answering(isVictimObject, faulttest.InternalError)),
		unreadable("object-denied", answering(isVictimObject, faulttest.AccessDenied)),
		unreadable("object-throttled", answering(isVictimObject, throttled)),
		unreadable("object-hangs", answering(isVictimObject, faulttest.NoAnswer)).after(chooseLargeImage),
		lasting("upload-fails", answering(isVictimUpload, faulttest.InternalError), victimUploads, 502, 503),
		lasting("deletions-fail", answering(isDeletion, faulttest.InternalError), victimDeletes, 503),
		unwritable("full", filling(fill), "store_full", 413),
		unwritable("read-only", answering(isChange, faulttest.AccessDenied), "store_read_only", 502),
	}
}

func (p sickPart) speaksHTTP() bool {
	return slices.Contains([]string{"s3", "swift", "http", "keystone", "upstream"}, p.name)
}

func lasting(name string, begin faultStart, request victimRequest, answers ...int) smallFault {
	return smallFault{name: name, begin: begin, request: request, answers: answers}
}

func (f smallFault) after(prepare func(*smallCell)) smallFault {
	f.prepare = prepare
	return f
}

func (f smallFault) waiting() smallFault {
	f.waits, f.answers = true, nil
	return f
}

func unreadable(name string, begin faultStart) smallFault {
	return smallFault{name: name, begin: begin, request: victimDownloads, answers: []int{503}, namesImage: true}
}

func unwritable(name string, begin faultStart, kind string, answers ...int) smallFault {
	f := lasting(name, begin, victimUploads, answers...)
	f.stopsUploads, f.namesKind = true, kind
	return f
}

func oneCaller(name string, answer faulttest.FaultyAnswer) smallFault {
	return lasting(name, answering(hasVictimToken, answer), victimDownloads, 503).after(func(c *smallCell) {
		if c.victimToken = c.newToken(); c.keystone == nil {
			c.victimToken = name
		}
	})
}

// badChunkFiles hits the reads of all chunks of 4 MiB, which only the victim's image has.
func badChunkFiles(name string, f faultfs.Fault) smallFault {
	f.Call, f.Path = faultfs.Read, "-00400000-"
	return lasting(name, inFolder(f), victimDownloads).after(func(c *smallCell) {
		chooseLargeImage(c)
		testkit.WaitUntil(c.t, "a cache disk has the image", func() bool {
			testkit.Must(c.t, victimDownloads(c.t.Context(), c, c.nodes[0]))
			hasImage := func(n *sickNode) bool { return int(c.part.use(n)) >= len(c.victimImage.Data) }
			return slices.ContainsFunc(c.nodes, hasImage)
		})
		for _, n := range c.nodes {
			n.Stop() // empties the memory
		}
		c.start()
	})
}

// No timeout of a node is so short that a request may fail.
var shortSilence = shortFault(silent.name, everywhere(silent))

func shortRefusal(answers ...int) smallFault {
	return shortFault(refusing.name, everywhere(refusing), answers...)
}

func shortAnswer(answer faulttest.FaultyAnswer, answers ...int) smallFault {
	return shortFault(answer.Code, answering(func(*smallCell, *http.Request) bool { return true }, answer), answers...)
}

func shortFault(name string, begin faultStart, answers ...int) smallFault {
	return smallFault{name: "short-" + name, begin: begin, request: victimDownloads, answers: answers, isShort: true}
}

func everywhere(f sickFault) faultStart {
	return func(c *smallCell) func() {
		setFault(f, c.nodes...)
		return func() { setFault(sickFault{}, c.nodes...) }
	}
}

func inFolder(f faultfs.Fault) faultStart { return everywhere(sickFault{folder: f}) }

func inVictimFile(f faultfs.Fault) faultStart {
	return func(c *smallCell) func() {
		own := f
		own.Path = c.victimImage.ID
		return inFolder(own)(c)
	}
}

func filling(fill func(*sickCluster) func()) faultStart {
	return func(c *smallCell) func() { return fill(&c.sickCluster) }
}

func answering(matches func(*smallCell, *http.Request) bool, answer faulttest.FaultyAnswer) faultStart {
	return func(c *smallCell) func() {
		return c.filter.Set(func(r *http.Request) bool { return matches(c, r) }, answer)
	}
}

func isVictimObject(c *smallCell, r *http.Request) bool {
	onWebServer := fmt.Sprint("/image-", len(c.victimImage.Data))
	return strings.Contains(r.URL.Path, c.victimImage.ID) || r.URL.Path == onWebServer
}

func isVictimData(c *smallCell, r *http.Request) bool {
	return strings.HasSuffix(r.URL.Path, c.victimImage.ID+"/file")
}

func isVictimUpload(_ *smallCell, r *http.Request) bool {
	return r.Method == "PUT" && strings.Contains(r.URL.Path, victimPrefix)
}

func hasVictimToken(c *smallCell, r *http.Request) bool {
	return r.Header.Get("X-Auth-Token") == c.victimToken || r.Header.Get("X-Subject-Token") == c.victimToken
}

// isDeletion leaves out the markers in Swift. Each upload deletes its marker, and so would meet the fault.
func isDeletion(_ *smallCell, r *http.Request) bool {
	return r.Method == "DELETE" && !strings.HasSuffix(r.URL.Path, ".upload")
}

func isChange(_ *smallCell, r *http.Request) bool { return r.Method != "GET" && r.Method != "HEAD" }

const refuseTags = "CREATE TRIGGER no_tags BEFORE INSERT ON image_tags FOR EACH ROW " +
	"SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1194, MESSAGE_TEXT = 'The table is marked as crashed'"

// inSession begins and ends a fault with statements of another user of the database. ";" separates statements.
func inSession(begin, repair string) faultStart {
	return func(c *smallCell) func() {
		db := nodetest.OpenDatabase(c.t, c.registry)
		db.SetMaxOpenConns(1)
		run := func(statements string) {
			for statement := range strings.SplitSeq(statements, ";") {
				_, err := db.Exec(statement)
				testkit.Must(c.t, err)
			}
		}
		run(begin)
		return func() { run(repair) }
	}
}

func lockVictimRecord(c *smallCell) (repair func()) {
	return inSession("BEGIN; SELECT id FROM images WHERE id = '"+c.victimImage.ID+"' FOR UPDATE", "ROLLBACK")(c)
}

func endVictimTrust(c *smallCell) (repair func()) {
	c.victimToken = c.keystone.EndedTrustToken(c.t)
	return func() {} // the victim gets a new token after each fault
}

// chooseLargeImage gives the victim an image with several chunks, so that each download makes several calls.
func chooseLargeImage(c *smallCell) { c.victimImage = c.images.running }

func addQueuedImage(c *smallCell) {
	id, err := c.createAsVictim(c.t.Context(), c.nodes[0])
	testkit.Must(c.t, err)
	c.victimImage = faulttest.SickImage{ID: id}
}

// addVictimServer gives the victim a web server of its own, which is the tested part until the end of the cell.
func addVictimServer(c *smallCell) {
	web, data := testenv.Nginx(c.t, ""), testkit.DataBytes(c.t, smallImageSize)
	for _, n := range c.nodes {
		former := n.links
		n.links = nil
		c.t.Cleanup(func() { n.links = former })
	}
	c.linkPart(c.hostOf(web.URL))
	c.victimImage = faulttest.SickImage{
		ID: nodetest.CreateWebImageWithToken(c.t, c.nodes[0].Node, web, data, "").ID, Data: data,
	}
}
