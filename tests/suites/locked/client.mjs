// The Node clients of clients.sh. The first argument selects the library.
import { deepStrictEqual } from 'node:assert'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
const require = createRequire(process.env.SUITE_MODULES + '/')
const [library, address, mechanism, username, password, topic, id, seconds] = process.argv.slice(2)
const mutual = mechanism === 'SSL'
const pem = `${username}.pem`
const tls = { ca: readFileSync('ca.crt') }
if (mutual) tls.key = tls.cert = readFileSync(pem)
const token = { value: password, principal: username, lifetime: Date.now() + 3600000 }
const secret =
  mechanism === 'OAUTHBEARER' ? { oauthBearerProvider: async () => token } : { username, password }
const login = mutual ? {} : { sasl: { mechanism: mechanism.toLowerCase(), ...secret } }
const want = []
const got = []

async function write(begin, batch) {
  for (let n = 0, end = Date.now() + seconds * 1000; n < 2 || Date.now() < end; n++) {
    const t = await begin()
    await t.send(batch(Buffer.from(`${n}`)))
    // platformatic hides only a producer's last aborted transaction in each fetch.
    const commit = library === 'platformatic' ? n > 0 : n % 2
    await (commit ? t.commit() : t.abort())
    if (commit) want.push(`${n}`)
    await sleep(50)
  }
}

async function likeKafkaJS(p, c, subscription) {
  await p.connect()
  await write(() => p.transaction(), value => ({ topic, messages: [{ value }] }))
  await c.connect()
  await c.subscribe({ topics: [topic], ...subscription })
  await c.run({ eachMessage: async ({ message }) => got.push(`${message.value}`) })
}

const libraries = {
  kafkajs() {
    // The default threshold exceeds a brief session: every request would begin with a login.
    const options = { brokers: [address], ssl: tls, reauthenticationThreshold: 1500, ...login }
    const k = new (require('kafkajs').Kafka)(options)
    const p = k.producer({ transactionalId: id, idempotent: true, maxInFlightRequests: 1 })
    return likeKafkaJS(p, k.consumer({ groupId: id }), { fromBeginning: true })
  },
  confluent() {
    const k = new (require('@confluentinc/kafka-javascript').KafkaJS.Kafka)({
      kafkaJS: { brokers: [address], ssl: true, ...login },
      'ssl.ca.location': 'ca.crt',
      ...(mutual && { 'ssl.key.location': pem, 'ssl.certificate.location': pem })
    })
    const p = k.producer({ kafkaJS: { transactionalId: id } })
    return likeKafkaJS(p, k.consumer({ kafkaJS: { groupId: id, fromBeginning: true } }))
  },
  async platformatic() {
    const k = await import(require.resolve('@platformatic/kafka'))
    const base = { clientId: id, bootstrapBrokers: [address], tls, retries: 4, retryDelay: 300 }
    if (!mutual) base.sasl = { mechanism, username, password, token: password }
    const p = new k.Producer({ ...base, transactionalId: id, idempotent: true })
    await write(() => p.beginTransaction(), value => ({ messages: [{ topic, value }] }))
    const isolationLevel = k.FetchIsolationLevels.READ_COMMITTED
    const c = new k.Consumer({ ...base, groupId: id, isolationLevel, maxWaitTime: 200 })
    const stream = await c.consume({ topics: [topic], mode: k.MessagesStreamModes.EARLIEST })
    stream.on('data', m => got.push(`${m.value}`))
  }
}

try {
  await libraries[library]()
  while (got.length < want.length) await sleep(50)
  deepStrictEqual(got, want)
} catch (e) {
  console.error(inspect(e, { depth: 8 }))
  process.exitCode = 1
}
process.exit()
