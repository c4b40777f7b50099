package sqlstore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/sqlstore/internal/engine"
)

// A command may run where it reaches only the database, such as in a container. So the command asks the nodes through
// rows of glimpse_setting, which earlier versions ignore:
//
//	ask<expiry>-<token>         the question
//	ask<expiry>-<token>:<node>  the answer of a node; empty while the node works

const (
	isQuestionRow = "name > 'ask0' AND name < 'aska'"
	// questionLife is the time after which the nodes remove the rows of a command that was killed.
	questionLife = 2 * time.Minute
)

func questionName(expiry time.Time) string { return fmt.Sprintf("ask%012d", expiry.Unix()) }

// Ask stores a question for all nodes, and returns its id. The caller ends it with EndQuestion.
func (db *Questions) Ask(ctx context.Context, text string) (id string, err error) {
	err = db.write(ctx, "ask nodes", func(w *writer) error {
		id = questionName(w.Now().Add(questionLife)) + "-" + engine.NewToken()
		w.Exec("INSERT INTO glimpse_setting (name, value) VALUES (?, ?)", id, text)
		return nil
	})
	return id, err
}

// Answers returns the answers to a question, by the id of their node.
func (db *Questions) Answers(ctx context.Context, question string) (map[string]string, error) {
	answers := map[string]string{}
	const query = "SELECT name, value FROM glimpse_setting WHERE name > ? AND name < ?"
	for c, err := range engine.ReadRows(ctx, db.pool, query, question+":", question+";") {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "answers of nodes", err)
		}
		answers[strings.TrimPrefix(c[0].String, question+":")] = c[1].String
	}
	return answers, nil
}

// EndQuestion removes a question and its answers.
func (db *Questions) EndQuestion(ctx context.Context, question string) error {
	_, err := db.runStatement(ctx, "end question",
		"DELETE FROM glimpse_setting WHERE name >= ? AND name < ?", question, question+";")
	return err
}

// Asked gets a value when Attend has noticed a question. So nodes need no further regular query.
func (db *Questions) Asked() <-chan struct{} { return db.asked }

// NoteQuestion gives Asked a value at once.
func (db *Questions) NoteQuestion() { pause.Wake(db.asked) }

// TakeQuestions returns the questions that a node has not seen yet, by their ids. It gives each an empty answer.
func (db *Questions) TakeQuestions(ctx context.Context, node string) (taken map[string]string, err error) {
	err = db.write(ctx, "take questions", func(w *writer) error {
		names, err := engine.QueryStrings(ctx, w, "SELECT name FROM glimpse_setting WHERE "+isQuestionRow)
		exists, now := toSet(names), questionName(w.Now())
		taken = map[string]string{}
		for _, name := range names {
			if name < now {
				w.Exec("DELETE FROM glimpse_setting WHERE name = ?", name)
			} else if !strings.Contains(name, ":") && !exists[name+":"+node] {
				taken[name] = w.Value("SELECT value FROM glimpse_setting WHERE name = ?", name).String
				w.Exec("INSERT INTO glimpse_setting (name, value) VALUES (?, '')", name+":"+node)
			}
		}
		return err
	})
	return taken, err
}

// Answer stores the answer of a node to a question that it has taken, unless the question has ended.
func (db *Questions) Answer(ctx context.Context, question, node, text string) error {
	_, err := db.runStatement(ctx, "answer question",
		"UPDATE glimpse_setting SET value = ? WHERE name = ?", text, question+":"+node)
	return err
}

// RunningNodes is LiveNodes plus the nodes without a cluster, whose rows have only the id. Such a node sends no
// heartbeats. So it counts for a minute after its start, and until the last report about its cache expires.
func (db *Questions) RunningNodes(ctx context.Context) ([]registry.NodeRow, error) {
	defer db.pool.Observe("running nodes")()
	now := db.dialect.CurrentTime()
	all, err := engine.QueryRows(ctx, db.pool, parseNode, "SELECT "+nodeColumns+" FROM glimpse_nodes n"+
		" WHERE n.beat + n.ttl > "+now+" OR n.ttl < 0 AND n.epoch = 0"+
		" AND (n.id IN (SELECT node FROM glimpse_caching_nodes WHERE expires > "+now+")"+
		" OR n.id IN (SELECT node FROM glimpse_members WHERE since > "+now+" - ?)) ORDER BY n.id",
		time.Minute.Microseconds())
	return all, db.pool.Wrap(ctx, "running nodes", err)
}
