package s3

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"glimpse/backends"

	"github.com/aws/smithy-go"
)

// rightsByOperation has the actions that a policy must allow for each request.
var rightsByOperation = map[string]string{
	"HeadObject":              "s3:GetObject or s3:ListBucket", // without the second one, a missing object gets 403
	"GetObject":               "s3:GetObject",
	"HeadBucket":              "s3:ListBucket",
	"ListObjectsV2":           "s3:ListBucket",
	"PutObject":               "s3:PutObject",
	"CreateMultipartUpload":   "s3:PutObject",
	"UploadPart":              "s3:PutObject",
	"CompleteMultipartUpload": "s3:PutObject",
	"AbortMultipartUpload":    "s3:AbortMultipartUpload",
	"DeleteObject":            "s3:DeleteObject",
	"CreateBucket":            "s3:CreateBucket",
	"ListMultipartUploads":    "s3:ListBucketMultipartUploads",
	"ListParts":               "s3:ListMultipartUploadParts",
}

// kmsRight finds the action in Amazon's message. The rest of the message names the account, and stays out of errors.
var kmsRight = regexp.MustCompile(`to perform:? (kms:[A-Za-z]{1,40})\b`)

// deniedError says that the account may lack a right.
type deniedError struct {
	right   string
	certain bool // false: the response has no body, so the credentials may be wrong instead
	writes  bool
}

func (e deniedError) Error() string {
	if e.certain {
		return "s3: AccessDenied: the account needs the right " + e.right
	}
	return "s3: the server refuses the credentials (status 403), or the account lacks the right " + e.right
}

// Is makes a refused write an ErrNotWritable, and a missing right for a key an errKMS.
func (e deniedError) Is(target error) bool {
	return target == backends.ErrNotWritable && e.writes || target == errKMS && strings.HasPrefix(e.right, "kms:")
}

func isDenied(err error) bool { return errors.As(err, new(deniedError)) }

// asDenied returns a deniedError if the response refuses the operation, and not the credentials. Otherwise it returns nil.
func asDenied(err error, status int) error {
	var op *smithy.OperationError
	code := errorCode(err) // for a response without a body, the SDK uses the text of the status
	if status != http.StatusForbidden || code != "AccessDenied" && code != "Forbidden" || !errors.As(err, &op) {
		return nil
	}
	e := deniedError{right: rightsByOperation[op.Operation()], certain: code == "AccessDenied"}
	e.writes = e.right == rightsByOperation["PutObject"]
	answer, _ := errors.AsType[smithy.APIError](err) // it has the code
	if m := kmsRight.FindStringSubmatch(answer.ErrorMessage()); m != nil {
		e.right = m[1] + " for the encryption key"
	} else if op.Operation() == "UploadPart" || op.Operation() == "CompleteMultipartUpload" {
		e.right += ", and kms:Decrypt if KMS encrypts the bucket" // the beginning of the upload needs only the first
	}
	return e
}

// asOptional marks the refusal of a request that Glance never sends as errors.ErrUnsupported. Accounts and servers that
// were set up for Glance may not permit these lists of unfinished uploads, and a retry can't succeed.
func asOptional(err error) error {
	if isDenied(err) {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if errors.Is(err, errNotImplemented) {
		return fmt.Errorf("%w: s3: the server can't list unfinished uploads", errors.ErrUnsupported)
	}
	return err
}
