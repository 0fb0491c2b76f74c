// Package verify checks that a mirror has every committed record of its source.
//
// It reads both clusters as a client, one partition at a time, up to the end that both have. Each
// cluster compacts and deletes by itself meanwhile. So a record may be missing if the source no
// longer has it either, or if its topic is compacted and a later record has its key.
package verify
