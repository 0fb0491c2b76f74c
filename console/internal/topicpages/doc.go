// Package topicpages has the console's pages for topics, their records and schemas.
//
// Records are decoded when a page is loaded, so its JSON has the same text as its HTML. The text of
// a page is bounded; only a download has all bytes of a large value.
package topicpages
