package twophase

import (
	"context"
	"database/sql"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The restore of one topic leaves the coordinators as they were. Only the topic's id shows it.
const topicReplaced = "twophase finds that a topic has been restored or created again, and so " +
	"may lack the records of committed transactions; their rows remain"

// topics returns a writer for each key of the writers' counts.
func (t *table) topics(ctx context.Context) (map[string]string, error) {
	writers := map[string]string{}
	return writers, t.alone(ctx, func(tx *sql.Tx) error {
		rows, err := tx.QueryContext(ctx, `SELECT topic, min(id) FROM (
			SELECT id, json_object_keys(cluster_id::json) AS topic FROM `+t.name+`
			WHERE application = $1) AS written GROUP BY topic`, t.application+countsSuffix)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var key, id string
			if err := rows.Scan(&key, &id); err != nil {
				return err
			}
			writers[key] = strings.TrimSuffix(id, countsSuffix)
		}
		return rows.Err()
	})
}

// replacedTopics returns a loss for each topic that has another id than a writer has found.
func (s *sweeper) replacedTopics(ctx context.Context) (found []loss, _ error) {
	writers, err := s.table.topics(ctx)
	if err != nil || len(writers) == 0 {
		return nil, err
	}
	keys := slices.Sorted(maps.Keys(writers))
	req := new(kmsg.MetadataRequest)
	ids := map[string]string{}
	for _, key := range keys {
		name, _, _ := strings.Cut(key, "/")
		if _, asked := ids[name]; !asked {
			ids[name] = ""
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	resp, err := req.RequestWith(ctx, s.admin)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		if t.Topic != nil && t.TopicID != [16]byte{} {
			ids[*t.Topic] = hex.EncodeToString(t.TopicID[:])
		}
	}
	for _, key := range keys {
		name, id, _ := strings.Cut(key, "/")
		if id != "" && ids[name] != "" && ids[name] != id {
			found = append(found, loss{topicReplaced + " (topic " + name + ")", writers[key]})
		}
	}
	return found, nil
}
