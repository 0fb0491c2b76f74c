// Package verify checks that a mirror and its source have the same committed records.
//
// It reads both clusters as a client, one partition at a time, up to the end that both have. Each
// cluster compacts and deletes by itself meanwhile. So one may lack a record if the source has
// deleted it since, or if its topic is compacted and a later record has its key. A tombstone may be
// missing if no earlier value of its key is left.
package verify
