package node

import (
	"context"
	"encoding/json"
	"errors"

	"glimpse/cluster"
	"glimpse/cluster/transport"
	"glimpse/registry/base/ask"
)

// questions has the functions that answer other nodes, by topic. The steps of New fill it before the node joins the cluster.
type questions map[string]func(ctx context.Context, question []byte) ([]byte, error)

type topicQuestion struct {
	Topic string `json:"topic"`
	Body  []byte `json:"body,omitempty"`
}

// topicAnswer carries an error as text, because the errors of the transport describe reads of image data.
type topicAnswer struct {
	Body    []byte `json:"body,omitempty"`
	Error   string `json:"error,omitempty"`
	Unknown bool   `json:"unknown,omitempty"` // the topic belongs to a later version, or to the other kind of node
}

func (all questions) answer(ctx context.Context, message []byte) ([]byte, error) {
	var q topicQuestion
	if err := json.Unmarshal(message, &q); err != nil {
		return nil, err
	}
	answer, ok := all[q.Topic]
	if !ok {
		return json.Marshal(topicAnswer{Unknown: true})
	}
	body, err := answer(ctx, q.Body)
	if err != nil {
		return json.Marshal(topicAnswer{Error: err.Error()})
	}
	return json.Marshal(topicAnswer{Body: body})
}

// askNode returns the answer of a node, which may be this one. cluster.ErrUnsupported: the node does not know the topic.
func (n *Node) askNode(ctx context.Context, id, topic string, question []byte) ([]byte, error) {
	a, err := ask.Node[topicAnswer](ctx, func(ctx context.Context, id string, message []byte) ([]byte, error) {
		if id == n.id || n.cluster == nil {
			return n.questions.answer(ctx, message)
		}
		return n.cluster.ask(ctx, id, transport.CallDiagnosis, message)
	}, id, topicQuestion{topic, question})
	switch {
	case err != nil:
		return nil, err
	case a.Unknown:
		return nil, cluster.ErrUnsupported
	case a.Error != "":
		return nil, errors.New(a.Error)
	}
	return a.Body, nil
}

// about returns askNode for one topic.
func (n *Node) about(topic string) func(ctx context.Context, id string, question []byte) ([]byte, error) {
	return func(ctx context.Context, id string, q []byte) ([]byte, error) { return n.askNode(ctx, id, topic, q) }
}
