package push

import (
	"cmp"
	"context"
	"crypto/sha512"
	"errors"
	"hash"
	"io"
	"maps"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// Request is a push of a file as its vendor offers it: perhaps an archive, and perhaps with a hash.
type Request struct {
	Config
	FileName  string         // without a folder; "" for a Stream
	Expected  image.FileHash // of the file before it is unpacked; "": any
	KeepBytes bool           // the user has named a format, so nothing is unpacked or refused
	IfChanged bool           // create no image if one with the name was made from the same file
	// KeepFormats says that the user has named formats that a refused kernel must keep.
	KeepFormats bool
	// Replaces makes the image a build that replaces the other images of the project with its name; see the package swap.
	Replaces bool
	Members  []string // projects with which a new image is shared
	DryRun   bool     // read and check the file, but change nothing
	// BeginStep names the step whose bytes Progress counts from now on. total is -1 if it is unknown.
	BeginStep func(verb string, total int64)

	asked   imageapi.Record // Attributes before the push has added any
	owner   *string         // project of the builds; nil: not yet known
	builds  swap.Builds     // as last read
	resumed string          // id of the unfinished build that this push continues
	report  Report

	needsUEFI bool // says the OVA that the push has unpacked
}

// Result describes the image of a Request.
type Result struct {
	Report
	Image    imageapi.Image // only if the push has sent or resumed one
	Proof    string         // algorithm with which the sent data was compared with the record; "": none
	Resumed  bool           // an earlier job has sent the data
	Imported bool           // the service has downloaded the file
	Unpacked bool
	Warning  string // "": none; also in Warnings

	existing imageapi.Record // makes a new image needless
}

// Do creates the image, unless it exists and IfChanged is set. After an error, the report says what was done before.
func (r Request) Do(ctx context.Context) (Result, error) {
	r.asked, r.Attributes = r.Attributes, maps.Clone(r.Attributes)
	result, err := r.send(ctx)
	if result.Warning != "" && err == nil {
		r.addWarning("%s", result.Warning)
	}
	switch id := result.Image.ID; {
	case errors.Is(err, errDryRun):
		err = r.planBuild(ctx)
	case err != nil:
	case result.existing != nil:
		err = r.keepExisting(ctx, result.existing)
	case r.Replaces:
		result.Resumed, err = id == r.resumed, r.finishBuild(ctx, id)
	default:
		r.report.ID, r.report.Outcome = id, New
		err = r.share(ctx, id, r.withMembers(swap.Access{}).Members)
	}
	result.Report = r.report
	return result, err
}

// send finds the image of the file, or creates and checks it.
func (r *Request) send(ctx context.Context) (Result, error) {
	if err := r.checkMembers(r.asked.Text("visibility")); err != nil {
		return Result{}, err
	}
	if r.Stream != nil && r.Attributes["disk_format"] == nil {
		return Result{}, imageapi.Errorf(imageapi.Usage, "the disk format of standard input can't be detected; set --disk-format")
	}
	if r.Stream != nil {
		if err := r.waitForData(ctx); err != nil {
			return Result{}, err
		}
	}
	if r.Replaces {
		if err := r.prepareBuild(ctx); err != nil {
			return Result{}, err
		}
	}
	switch {
	case r.URL != "":
		return r.pushURL(ctx)
	case r.File != nil:
		return r.pushFile(ctx, localFile{SectionReader: io.NewSectionReader(r.File, 0, r.Size)})
	case r.Expected == "" && !r.IfChanged && !r.DryRun && (r.KeepFormats || r.Attributes["disk_format"] != "aki"):
		return r.pushStream(ctx)
	}
	r.BeginStep("reading", -1)
	reading, stop := context.WithCancel(ctx)
	defer stop()
	f, err := r.saveTemporarily(ctx, cancelableReader(reading, r.Stream))
	if err != nil {
		return Result{}, err
	}
	return r.pushFile(ctx, f)
}

// pushFile closes f.
func (r *Request) pushFile(ctx context.Context, f localFile) (result Result, err error) {
	defer func() { f.close() }()
	if err := r.checkEmpty("the file", f.Size()); err != nil && !r.wantsAnyFile() {
		return result, err
	}
	verdict, refusal := r.judge(f) // a wrong hash says more, and an existing image ends the push
	result.Unpacked = verdict.IsArchive
	mayExist := r.IfChanged || len(r.builds.Withdrawn()) > 0
	hashes, err := r.checkFile(ctx, f, mayExist || result.Unpacked)
	if err != nil {
		return result, err
	}
	r.fileHashes = hashes
	if mayExist {
		m, err := r.findExisting(ctx, result.Unpacked, hashes...)
		wasUnpacked := verdict.IsBootFile && m["size"] != nil && m.Size() != f.Size() // the existing image is unusable
		if err != nil || m != nil && !wasUnpacked {
			return Result{existing: m}, cmp.Or(err, r.Source.confirmUnchanged(ctx, hashes))
		}
	}
	if r.IfChanged || result.Unpacked {
		tags, _ := r.Attributes["tags"].([]string)
		for _, h := range hashes { // the next run may have a list with another algorithm, or none
			tags = append(slices.Clip(tags), fileTag(h))
		}
		r.Attributes["tags"] = tags
	}
	delete(r.Attributes, image.ExpectedHashProperty)
	switch {
	case refusal != nil:
		err = refusal
	case result.Unpacked:
		verdict.Format, err = r.unpack(ctx, &f)
		err = cmp.Or(r.Source.confirmUnchanged(ctx, hashes), err)
		r.Source = nil // the upload reads a temporary file
	default:
		_, err = r.askServiceToCheck(ctx)
	}
	if err != nil {
		return result, err
	}
	if r.Attributes["disk_format"] == nil {
		r.Attributes["disk_format"] = verdict.Format
	}
	if err := r.checkWhole(ctx, f); err != nil {
		return result, err
	}
	if r.URL != "" && len(r.Stores) == 1 {
		r.Store, r.Stores = r.Stores[0], nil
	}
	r.warnOfArchive(ctx, f.reader())
	isDownloadedDisk := r.URL != "" && r.isDisk(f, result.Unpacked)
	r.URL, r.Stream, r.File, r.Size = "", nil, f, f.Size()
	run := r.Run
	if head, _ := readHead(f.reader()); r.isKernelLikeDisk(head) { // the upload reports a file that can't be read
		run = r.runForKernel
	} else if isDownloadedDisk {
		run = func(ctx context.Context) (imageapi.Image, string, error) { return r.runWithPlugins(ctx, f) }
	}
	upload := func(ctx context.Context) (imageapi.Image, string, error) {
		r.BeginStep("pushing", f.Size())
		return r.runWithFirmware(ctx, run)
	}
	hashData := func() (image.FileHash, error) {
		sum := sha512.New()
		r.BeginStep("hashing", f.Size())
		err := r.copyData(ctx, sum, f.reader())
		h := image.SumOf(sum)
		return h, cmp.Or(err, r.Source.confirmUnchanged(ctx, append(slices.Clip(hashes), h)))
	}
	if result.Image, result.Proof, err = r.createOrResume(ctx, upload, hashData); err == nil {
		err = r.confirmCheck(ctx, result.Image.ID, true)
	}
	return result, r.markMismatch(err)
}

// checkFile compares the file with the expected hash. It returns that hash, if there is one, and then the SHA-512 if asked.
func (r *Request) checkFile(ctx context.Context, f localFile, withSHA512 bool) (hashes []image.FileHash, err error) {
	var sums []hash.Hash
	if r.Expected != "" {
		sums = append(sums, r.Expected.New())
	}
	if algorithm, _ := r.Expected.Split(); withSHA512 && algorithm != "sha512" {
		sums = append(sums, sha512.New())
	}
	if len(sums) == 0 {
		return nil, nil
	}
	var writers []io.Writer
	for _, sum := range sums {
		writers = append(writers, sum)
	}
	r.BeginStep("hashing", f.Size())
	if err := r.copyData(ctx, io.MultiWriter(writers...), f.reader()); err != nil {
		return nil, err
	}
	for _, sum := range sums {
		hashes = append(hashes, image.SumOf(sum))
	}
	//mutate:false TestClientChecksForServiceThatDoesNot
	if r.Expected.Check(hashes[0]) != nil {
		return nil, imageapi.Errorf(imageapi.WrongData, "the file has the hash %s, but %s is expected", hashes[0], r.Expected)
	}
	return hashes, nil
}

// confirmCheck handles an image that expected a hash, but has reached a Glance or an older node behind the same address.
// It deletes the image unless its file is known to be right.
func (r *Request) confirmCheck(ctx context.Context, id string, isRight bool) error {
	if r.Attributes[image.ExpectedHashProperty] == nil {
		return nil
	}
	isUnchecked := false
	known := "image " + id + " is active, and only the check of " + image.ExpectedHashProperty + " is left"
	err := r.await(ctx, id, known, func(ctx context.Context) error {
		m, err := r.Session.ShowRecord(ctx, id)
		switch {
		case err != nil, m.Text(image.VerifiedHashProperty) == string(r.Expected):
		//mutate:true TestImportThatWasNotCheckedIsDeleted
		case isRight || hasHash(m, r.Expected):
			if m[image.ExpectedHashProperty] != nil { // an earlier answer may have been lost
				err = r.Session.RemoveExpectedHash(ctx, id)
			}
		default:
			isUnchecked = true
		}
		return err
	})
	if isUnchecked {
		err = imageapi.Errorf(imageapi.WrongData, "a Glance or an older node has imported the file without comparing its hash; "+
			"run the command again, or download the file and push it")
	}
	if err == nil || isOutcomeUnknown(err) {
		return err
	}
	if deleteErr := r.deleteImage(ctx, id); deleteErr != nil {
		return explainRemains(err, id, deleteErr)
	}
	return err
}

// markMismatch gives the code WrongData to the refusal of a service that names the expected hash.
func (r *Request) markMismatch(err error) error {
	if r.Expected != "" && imageapi.CodeOf(err) == imageapi.Failed && strings.Contains(err.Error(), string(r.Expected)) {
		return imageapi.Errorf(imageapi.WrongData, "%s", err)
	}
	return err
}
