package push

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/formats/unpack"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/image"
)

// lookTimeout limits a look at a URL that perhaps only the service reaches.
const lookTimeout = 10 * time.Second

// refusedContent matches the messages with which Glimpse and Glance end an import because of the content.
// New releases of Glance call each reason an internal error.
var refusedContent = regexp.MustCompile(`(?i)^the import failed: .*` +
	`([ _]format\b| archive[ ,]|is no disk|Internal Error)`)

// pushURL lets the service download the file, unless this machine must see the data.
func (r *Request) pushURL(ctx context.Context) (Result, error) {
	if (r.IfChanged || r.Replaces) && r.Expected != "" {
		m, err := r.findExisting(ctx, !r.KeepBytes && unpack.IsArchiveName(r.FileName), r.Expected)
		if err != nil || m != nil {
			return Result{existing: m}, err
		}
	}
	declared, _ := r.Attributes["disk_format"].(string)
	named := unpack.FormatInName(r.FileName)
	isChecked, err := r.askServiceToCheck(ctx)
	switch {
	case err != nil:
		return Result{}, err
	//mutate:replace TestClientChecksForServiceThatDoesNot !isChecked && => false && !isChecked &&
	case !isChecked && (r.Expected != "" || r.IfChanged):
	case r.Session.LacksImportMethod(ctx, "web-download"):
	case declared != "":
		return r.importURL(ctx, declared)
	case named != "" && r.KeepBytes:
		return r.importURL(ctx, named)
	case named != "":
		return r.importByName(ctx, named)
	}
	f, err := r.download(ctx)
	if err != nil {
		return Result{}, err
	}
	if unpack.IsDisk(declared, fmt.Sprint(r.Attributes["container_format"])) {
		if v, _ := unpack.Look(f.reader(), r.unpackOptions(f.Size())); v.IsArchive { // an import might have unpacked it, but an upload never does
			f.close()
			return Result{}, imageapi.Errorf(imageapi.Usage, "%q is an archive, and this machine must upload it; "+
				"leave out --disk-format and --container-format, so that push unpacks it", r.FileName)
		}
	}
	return r.pushFile(ctx, f)
}

func (r *Request) download(ctx context.Context) (localFile, error) {
	web := fetch.NewForUser()
	defer web.Close()
	body, size, err := web.OpenExpecting(ctx, r.URL, r.Expected)
	if err != nil {
		return localFile{}, imageapi.DownloadError(err)
	}
	defer body.Close()
	r.BeginStep("downloading", size)
	f, err := r.saveTemporarily(ctx, body)
	return f, imageapi.DownloadError(err)
}

func (r *Request) importURL(ctx context.Context, format string) (Result, error) {
	r.Attributes["disk_format"] = format
	defer delete(r.Attributes, "disk_format")
	r.BeginStep("importing", -1)
	run, mayBeKernel := r.Run, format == "aki"
	if mayBeKernel && r.Attributes["id"] != nil && !r.KeepFormats {
		head, _ := r.readHeadOfURL(ctx) // perhaps only the service reaches the URL
		mayBeKernel = r.isKernelLikeDisk(head)
	}
	if mayBeKernel {
		run = r.runForKernel
	}
	m, _, err := r.createOrResume(ctx, run, func() (image.FileHash, error) { return r.Expected, nil })
	if err = r.markMirrorFault(ctx, err); err == nil {
		err = r.confirmCheck(ctx, m.ID, false)
	}
	result := Result{Image: m, Imported: true}
	if err == nil {
		r.warnOfImportedArchive(ctx, m, format)
		result.Warning, err = r.confirmWhole(ctx, m, inspect.NewTables(ctx))
	}
	return result, markPartial(r.markMismatch(err))
}

// importByName imports a file whose name promises a disk format, with the result that a local file would have.
//
// A node judges the file before the image is active. Glance and older nodes don't, so this machine judges it again. It reads the
// new image, and not the URL: this machine may not reach the URL or may get another answer, and a link may work only once. If the
// name was wrong, another image replaces the first one.
func (r *Request) importByName(ctx context.Context, format string) (Result, error) {
	isFinal := r.Attributes["id"] != nil // no second image can replace the first one
	if isFinal {
		if head, err := r.readHeadOfURL(ctx); err == nil && !r.isDiskOf(head, format) {
			return r.downloadAndPush(ctx)
		}
	}
	//mutate:delete cmd/glimpse/commands.TestPushFromURLNeverOffersWrongFile
	r.checkedName = r.FileName
	result, err := r.importURL(ctx, format)
	if err == nil {
		return r.confirmContent(ctx, result, format)
	}
	if _, reason, isRefused := strings.Cut(err.Error(), image.RefusedFilePrefix); isRefused {
		return Result{}, refusalError(image.Errorf(image.Invalid, "%s", reason))
	}
	if isFinal || imageapi.CodeOf(err) != imageapi.Failed || !refusedContent.MatchString(err.Error()) {
		return result, err
	}
	f, downloadErr := r.download(ctx)
	if downloadErr == nil {
		return r.pushFile(ctx, f)
	}
	if format != "raw" { // this format accepts every file, which this machine can then read from the service
		if result, err := r.importURL(ctx, "raw"); err == nil {
			return r.confirmContent(ctx, result, "raw")
		}
	}
	return result, fmt.Errorf("%w; on this machine, %w", err, downloadErr)
}

func (r *Request) downloadAndPush(ctx context.Context) (Result, error) {
	f, err := r.download(ctx)
	if err != nil {
		return Result{}, err
	}
	return r.pushFile(ctx, f)
}

func (r *Request) look(head []byte) (unpack.Verdict, error) {
	return unpack.Look(bytes.NewReader(head), r.unpackOptions(-1))
}

// isDiskOf reports whether a local file with this head would be uploaded as it is, and with this format.
func (r *Request) isDiskOf(head []byte, format string) bool {
	v, err := r.look(head)
	return err == nil && v.Format == format
}

// confirmContent keeps an imported image if its file is a disk of this format. Otherwise it deletes the image, and pushes
// the file from this machine or refuses it.
func (r *Request) confirmContent(ctx context.Context, result Result, format string) (Result, error) {
	m := result.Image
	head, err := r.readHeadOfImage(ctx, m, format)
	isInImage, isWithheld := err == nil, m.Misnamed != ""
	var urlErr error
	if !isInImage {
		//mutate:replace TestWithheldImageIsNoResult && !isWithheld =>
		if head, urlErr = r.readHeadOfURL(ctx); urlErr != nil && ctx.Err() == nil && !isWithheld {
			result.Warning = fmt.Sprintf("nothing has checked that the file is a disk, because this machine can't read the URL, and %v", err)
			return result, nil
		}
	}
	//mutate:true cmd/glimpse/commands.TestPushFromURLGivesResultOfLocalFile
	if ctx.Err() == nil && !isWithheld && r.isDiskOf(head, format) {
		return result, nil
	}
	var f localFile
	switch _, refusal := r.look(head); {
	case ctx.Err() != nil:
		err = ctx.Err()
	case urlErr != nil:
		err = imageapi.Errorf(imageapi.WrongData, "%q is an archive or has another format than its name says; "+
			"run the command on a machine that reaches the URL", r.FileName)
	case refusal != nil:
		err = refusalError(refusal)
	case r.Attributes["id"] != nil:
		err = imageapi.Errorf(imageapi.WrongData, "%q is an archive or has another format than its name says, and the id of an image "+
			"can be used only once; run the command with another --id, on a machine that reaches the URL", r.FileName)
	case isInImage:
		f, err = r.downloadImage(ctx, m)
	default:
		f, err = r.download(ctx)
	}
	if deleteErr := r.deleteImage(ctx, m.ID); deleteErr != nil {
		err = errors.Join(err, fmt.Errorf("could not delete image %s, which has the wrong data or format: %w", m.ID, deleteErr))
	}
	if err != nil {
		f.close()
		return Result{}, err
	}
	return r.pushFile(ctx, f)
}

func readHead(r io.Reader) ([]byte, error) { return io.ReadAll(io.LimitReader(r, unpack.HeadSize)) }

func (r *Request) readHeadOfURL(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	web := fetch.NewForUser()
	defer web.Close()
	f, err := web.Get(ctx, r.URL, fetch.Options{DetectsCut: true})
	if err != nil {
		return nil, err
	}
	defer f.Body.Close()
	return readHead(f.Body)
}

// readHeadOfImage returns the start of the file that the service has imported with this format.
func (r *Request) readHeadOfImage(ctx context.Context, m imageapi.Image, format string) ([]byte, error) {
	if m.Size == nil || *m.Size == 0 {
		return nil, nil
	}
	if m.IsConverted(format) || m.DiskFormat != nil && *m.DiskFormat != format {
		return nil, errors.New("the service has converted the file")
	}
	return r.Session.ReadHead(ctx, m.ID, unpack.HeadSize, *m.Size, r.StallTimeout)
}

// downloadImage saves the data of an image, and compares it with the record.
func (r *Request) downloadImage(ctx context.Context, m imageapi.Image) (localFile, error) {
	body, _, _, err := r.Session.OpenFrom(ctx, r.Session.Endpoint, m.ID, 0, *m.Size, r.StallTimeout)
	if err != nil {
		return localFile{}, err
	}
	defer body.Close()
	r.BeginStep("downloading", *m.Size)
	verifier := imageapi.NewVerifier(m)
	f, err := r.saveTemporarily(ctx, io.TeeReader(body, verifier))
	if err == nil {
		_, err = verifier.Finish()
	}
	return f, err
}

// askServiceToCheck gives the expected hash to a service that knows the property. Another one would pass it on to snapshots.
func (r *Request) askServiceToCheck(ctx context.Context) (checks bool, err error) {
	if r.Expected == "" {
		return false, nil
	}
	var features imageapi.Features
	err = imageapi.Retry(ctx, func() (err error) { features, err = r.Session.ListFeatures(ctx); return err })
	if checks = features.ChecksExpectedHash(); checks {
		r.Attributes[image.ExpectedHashProperty] = string(r.Expected)
	}
	return checks, err
}
