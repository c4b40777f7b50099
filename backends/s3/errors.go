package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/base/dial"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

var (
	errNoBucket     = fmt.Errorf("s3: %w: the bucket does not exist (set create_bucket to create it)", backends.ErrUnavailable)
	errNoUpload     = errors.New("s3: the upload no longer exists")
	errPrecondition = errors.New("s3: the condition of the request is not met")
	errStatus503    = fmt.Errorf("%w", backends.ErrUnavailable)
	// errNotImplemented is the answer of some servers to headers that they don't know.
	errNotImplemented = fmt.Errorf("s3: %w: the server does not support the request", backends.ErrUnavailable)
	errClockSkew      = fmt.Errorf("s3: %w: the clocks of this machine and the server differ by too much (RequestTimeTooSkewed)", backends.ErrUnavailable)
	errRefused        = dial.Fault{Cause: "the server refuses the credentials or the request"}
	errArchived       = dial.Fault{
		Cause:  "the server answers that the object is archived",
		Remedy: "restore the object in S3, and exclude the images from the bucket's lifecycle rules",
	}
	errKMS = dial.Fault{
		Cause:  "the server can't use the encryption key in KMS",
		Remedy: "enable the bucket's key in KMS, and allow kms:GenerateDataKey and kms:Decrypt for the store's account",
	}
)

// translateError omits the text of an error of the SDK, which can contain the URL and data from the server.
func translateError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	cause := context.Cause(ctx)
	if errors.Is(cause, httpread.ErrStalled) {
		return fmt.Errorf("s3: %w", cause)
	}
	if cause != nil {
		return cause
	}
	if reason := findLackOfSpace(err); reason != "" {
		return fmt.Errorf("s3: %w: %s", backends.ErrFull, reason)
	}
	var resp *smithyhttp.ResponseError
	if errors.As(err, &resp) && resp.Response != nil && resp.Response.StatusCode >= http.StatusMultipleChoices {
		status := resp.Response.StatusCode
		return cmp.Or(asDenied(err, status), statusError(status, errorCode(err), resp.Response.Header))
	}
	if code := errorCode(err); code != "" { // the response has the status 200, but contains an error
		return statusError(http.StatusInternalServerError, code, http.Header{})
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errors.New("s3: the response is too long")
	}
	return fmt.Errorf("s3: %w: %w", backends.ErrUnavailable, httpread.SanitizeError(err, "the S3 protocol"))
}

// findLackOfSpace searches the message of a refused write, because the code may not name the cause. MinIO answers InternalError
// if its disk fills up during a part, and Garage answers AccessDenied at a quota.
func findLackOfSpace(err error) string {
	op, isOperation := errors.AsType[*smithy.OperationError](err)
	answer, isAnswer := errors.AsType[smithy.APIError](err)
	if !isOperation || !isAnswer || rightsByOperation[op.Operation()] != rightsByOperation["PutObject"] {
		return ""
	}
	for _, reason := range []string{"no space left", "drive path full", "quota is reached"} {
		if strings.Contains(strings.ToLower(answer.ErrorMessage()), reason) {
			return reason
		}
	}
	return ""
}

// translateBodyError is translateError for the body of an object.
func translateBodyError(ctx context.Context, err error) error {
	if context.Cause(ctx) == nil && errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("s3: %w", io.ErrUnexpectedEOF)
	}
	return translateError(ctx, err)
}

var codeForm = regexp.MustCompile(`^[A-Za-z0-9._:]{0,64}$`)

// errorCode returns the error code of S3, such as NoSuchKey or KMS.DisabledException, or "".
func errorCode(err error) string {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return ""
	}
	code := api.ErrorCode()
	if !codeForm.MatchString(code) {
		return "unnamed"
	}
	return code
}

// statusError checks the error code first, because servers use different statuses for the same code.
func statusError(status int, code string, h http.Header) error {
	switch code {
	case "NoSuchBucket":
		return errNoBucket
	case "NoSuchUpload":
		return errNoUpload
	case "PreconditionFailed":
		return errPrecondition
	case "NotImplemented":
		return errNotImplemented
	case "RequestTimeTooSkewed":
		return errClockSkew
	case "InvalidObjectState":
		return fmt.Errorf("s3: %w (%s)", errArchived, describeStatus(status, code))
	case "EntityTooLarge":
		return fmt.Errorf("s3: %w: %s", backends.ErrOverLimit, code)
	case "QuotaExceeded", "ServiceQuotaExceeded", "InsufficientStorage", "InsufficientCapacity",
		"XMinioStorageFull", "XMinioAdminBucketQuotaExceeded":
		return fmt.Errorf("s3: %w: %s", backends.ErrFull, code)
	case "SlowDown", "ThrottlingException", "KMS.ThrottlingException":
		return httpread.SlowDownError("s3", status, h)
	case "RequestTimeout", "OperationAborted", "ConditionalRequestConflict", "InternalError", "ServiceUnavailable":
		return busyError(status, code, h)
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "IllegalLocationConstraintException":
		return regionError(code, h)
	}
	switch {
	//mutate:replace TestErrorsNameTheirCause status < 500 => status < 404
	case isKMSCode(code) && status < 500: // the status 404 is about the key, and the object still exists
		return fmt.Errorf("s3: %w (%s)", errKMS, describeStatus(status, code))
	case status == http.StatusNotFound:
		return fmt.Errorf("s3: %w", backends.ErrNotFound)
	case status == http.StatusPreconditionFailed:
		return errPrecondition
	case status == http.StatusRequestedRangeNotSatisfiable:
		return fmt.Errorf("s3: %w", io.ErrUnexpectedEOF)
	case status == http.StatusNotImplemented:
		return errNotImplemented
	case status == http.StatusInsufficientStorage:
		return fmt.Errorf("s3: %w", backends.ErrFull)
	case status == http.StatusTooManyRequests:
		return httpread.SlowDownError("s3", status, h)
	case status >= 500, status == http.StatusRequestTimeout:
		return busyError(status, code, h)
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return fmt.Errorf("s3: %w (%s)", errRefused, describeStatus(status, code))
	}
	return otherStatusError(describeStatus(status, code))
}

// isKMSCode knows the codes of Amazon, such as KMS.DisabledException, and those of MinIO, such as kms:KeyNotFound.
func isKMSCode(code string) bool { return strings.HasPrefix(strings.ToLower(code), "kms") }

// namesRefusal reports whether an error says more than the status of a refused HEAD request.
func namesRefusal(err error) bool {
	return errors.Is(err, errClockSkew) || errors.Is(err, errRefused) || errors.Is(err, errKMS) ||
		errors.As(err, new(otherStatusError))
}

// otherStatusError describes a response with an unknown cause.
type otherStatusError string

func (e otherStatusError) Error() string { return "s3: the response has the " + string(e) }

func busyError(status int, code string, h http.Header) error {
	kind := backends.ErrUnavailable
	if status == http.StatusServiceUnavailable {
		kind = errStatus503
	}
	err := fmt.Errorf("s3: %w: the response has the %s", kind, describeStatus(status, code))
	return backends.NewBusyError(httpread.ParseRetryAfter(h), err)
}

func describeStatus(status int, code string) string {
	if code == "" {
		return fmt.Sprintf("status %d", status)
	}
	return fmt.Sprintf("status %d, %s", status, code)
}
