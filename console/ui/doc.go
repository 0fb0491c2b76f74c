// Package ui is the frame of the console: the handlers that turn a page's data into HTML or JSON,
// the layout, and the components that pages are built from.
//
// A page has two halves. Its load function queries the cluster and returns a plain struct, which is
// the page's JSON. Its render function turns that struct into HTML and does no I/O. An action is a
// POST that changes something and leads to a page.
//
// # Invariants
//
//   - A GET changes nothing but the browser's preferences. A POST runs only if it is not
//     cross-origin and carries the caller's token.
//   - Users' text reaches HTML only as escaped text or attribute values, and URLs only as query
//     values. The content security policy allows no inline code and no other origin.
//   - Every page and action works without the script.
//   - Request bodies, the number of concurrent requests and their duration are bounded. Only a
//     Stream lasts for as long as its peer reads. Nothing runs between requests.
//
// A Site is safe for concurrent use once its pages are registered.
// A Request is owned by its handler's goroutine.
package ui
