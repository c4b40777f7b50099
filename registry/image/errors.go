package image

import (
	"errors"
	"fmt"
	"strings"
)

// Kind classifies errors by the reaction of the caller. The table statusCodes in package proxy has their HTTP status.
type Kind int

// The kinds of errors. Nodes exchange these numbers, so their order must never change.
const (
	Internal        Kind = iota // a fault of Glimpse; users see no details
	Invalid                     // the request is wrong
	Unauthenticated             // the caller is not authenticated
	Forbidden                   // the caller has no permission
	NotFound                    // does not exist, or the caller can't see it
	Conflict                    // not possible in the current state
	Gone                        // deleted during the request
	TooLarge                    // over a quota or a size limit
	Unsupported                 // unknown media type, or data in another format than declared
	BadRange                    // range not satisfiable
	Unavailable                 // a server does not answer, or a limit of the node is reached; try again later
	Timeout                     // the client has stopped sending
)

// Error has a kind and a message for the user. Err is the cause and appears only in the log.
type Error struct {
	Kind Kind
	Msg  string
	Err  error
}

// Errorf returns an Error. The user sees its message with all arguments.
func Errorf(k Kind, format string, args ...any) *Error {
	e := fmt.Errorf(format, args...)
	return &Error{Kind: k, Msg: e.Error(), Err: errors.Unwrap(e)}
}

// Wrap returns an Error with a message for the user. Only the log has the text of err.
func Wrap(k Kind, err error, msg string) *Error { return &Error{Kind: k, Msg: msg, Err: err} }

func (e *Error) Error() string {
	if e.Err == nil || strings.HasSuffix(e.Msg, e.Err.Error()) { // Errorf has added the text of the cause
		return e.Msg
	}
	return strings.TrimSuffix(e.Msg, ".") + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// KindOf returns the kind of the first Error in the chain of err, or Internal.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return Internal
}
