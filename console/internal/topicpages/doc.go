// Package topicpages has the console's pages for topics, their records and schemas.
//
// Records are decoded when a page is loaded, so its JSON has the same text as its HTML. The text of
// a page is bounded; only a download or an export has all bytes of a large value.
//
// The server keeps nothing between requests. The position of a search or a live tail is in the
// address of its next page, so it is valid on every node and after a restart. The browser remembers
// the formats and the view.
//
// records.go loads a page of records and recordlist.go shows it. search.go selects records by the
// text that needle.go matches. states.go has the states of transactions, which an open page polls.
// record.go shows one record, and document.go its JSON. The other files are named after their page.
package topicpages
