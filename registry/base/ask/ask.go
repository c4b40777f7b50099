// Package ask sends questions in JSON to other nodes. The caller brings the function that reaches a node, and its own
// time limit. All packages may import ask.
package ask

import (
	"context"
	"encoding/json"

	"golang.org/x/sync/errgroup"
)

// Node sends a question to a node, and returns the answer. An error of send is returned unchanged.
// A question of the type json.RawMessage is sent as it is, also an empty one.
func Node[A, N any](
	ctx context.Context, send func(context.Context, N, []byte) ([]byte, error), node N, question any,
) (none A, err error) {
	text, isEncoded := question.(json.RawMessage)
	if !isEncoded {
		text, err = json.Marshal(question)
	}
	if err == nil {
		text, err = send(ctx, node, text)
	}
	var answer A
	if err == nil {
		err = json.Unmarshal(text, &answer)
	}
	if err != nil {
		return none, err // a half-decoded answer must not be used
	}
	return answer, nil
}

// AtOnce is the limit with which All delays no call, so that silent nodes delay no other answer.
const AtOnce = -1

// All calls one for each node, with at most limit calls at the same time. The limit is positive or AtOnce.
// All waits for every call, also after an error. The results have the order of the nodes.
func All[A, N any](nodes []N, limit int, one func(N) (A, error)) (answers []A, errs []error) {
	answers, errs = make([]A, len(nodes)), make([]error, len(nodes))
	var calls errgroup.Group
	calls.SetLimit(limit)
	for i, n := range nodes {
		calls.Go(func() error {
			answers[i], errs[i] = one(n)
			return nil
		})
	}
	_ = calls.Wait() // errs has the errors
	return answers, errs
}
