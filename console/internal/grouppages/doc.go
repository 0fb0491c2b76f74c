// Package grouppages holds the console's pages for groups and transactions.
//
//   - A list reads records only for the entries of its page, within the budget of a survey.Counter.
//     Likewise, only the transactional ids of one page are described.
//   - A form names exactly what its page showed: the old and new offsets, or the producer and start
//     of a transaction. The action changes nothing if that is no longer true.
//   - Queues are counted and redriven by package tools, as for the command "queue".
package grouppages
