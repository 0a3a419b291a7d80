// KafkaJS's program: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in.
const { readFileSync } = require('node:fs')
const readline = require('node:readline')
const { Kafka, logLevel } = require('kafkajs')

const file = (name) => readFileSync(`${process.env.CERTIFICATES}/${name}`)
const client = (listener, sasl, ssl) =>
  new Kafka({
    brokers: [process.env[listener]],
    sasl,
    ssl: ssl ?? (listener === 'SASL_SSL' && { ca: [file('ca.pem')] }),
    logLevel: logLevel.NOTHING,
    retry: { retries: 2 },
  })

async function worksWith(topic, kafka) {
  const producer = kafka.producer()
  await producer.connect()
  const value = `value-${Math.random()}`
  await producer.send({ topic, messages: [{ value }] })
  await producer.disconnect()
  const consumer = kafka.consumer({ groupId: value })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error('the record did not come')), 40_000).unref()
    consumer.run({ eachMessage: async ({ message }) => message.value.toString() === value && resolve() }).catch(reject)
  })
  await consumer.disconnect()
}

async function refused(kafka, wanted) {
  const admin = kafka.admin()
  try {
    await admin.connect()
    await admin.listTopics() // it takes the refusal of a token for a success, and is then cut off
  } catch (failure) {
    if (!wanted.test(failure.message)) throw new Error(`got ${failure.message}, wanted ${wanted}`)
    return
  } finally {
    await admin.disconnect()
  }
  throw new Error('not refused')
}

const password = (mechanism, username, password, refusal) => async (topic) => {
  for (const listener of ['SASL_PLAINTEXT', 'SASL_SSL']) {
    await worksWith(topic, client(listener, { mechanism, username, password }))
    await refused(client(listener, { mechanism, username, password: 'wrong' }), refusal)
    await refused(client(listener, { mechanism, username: 'nobody', password }), refusal)
  }
}

function token(seconds) {
  const now = Math.floor(Date.now() / 1000)
  const part = (claims) => Buffer.from(JSON.stringify(claims)).toString('base64url') + '.'
  return part({ alg: 'none' }) + part({ sub: 'alice', iat: now - 600, exp: now + seconds })
}

// The calls of a NestJS microservice: the server subscribes to its patterns, and the client to their reply topics.
async function firstStart(topic) {
  const kafka = () => new Kafka({ brokers: process.env.BOOTSTRAP.split(','), logLevel: logLevel.NOTHING })
  for (const topics of [[`${topic}.a`, `${topic}.b`], [`${topic}.a.reply`]]) {
    const consumer = kafka().consumer({ groupId: topics[0] })
    await consumer.connect()
    await consumer.subscribe({ topics }).finally(() => consumer.disconnect())
  }
  await worksWith(topic, kafka())
}

const scenarios = {
  'auto-create': firstStart,
  'login-plain': password('plain', 'adminplain', 'admin-secret', /Authentication failed: Invalid username or password/),
  'login-scram-256': password('scram-sha-256', 'adminscram256', 'admin-secret-256', /invalid credentials with SASL mechanism SCRAM-SHA-256/),
  'login-scram-512': password('scram-sha-512', 'adminscram512', 'admin-secret-512', /invalid credentials with SASL mechanism SCRAM-SHA-512/),
  async 'login-oauthbearer'(topic) {
    for (const listener of ['SASL_PLAINTEXT', 'SASL_SSL']) {
      const valid = (seconds) => ({ mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: token(seconds) }) })
      await worksWith(topic, client(listener, valid(300)))
      await refused(client(listener, valid(-300)), /./)
    }
  },
  async 'login-certificate'(topic) {
    const own = { cert: file('client.crt'), key: file('client.key') }
    await worksWith(topic, client('SSL', undefined, { ca: [file('ca.pem')], ...own }))
    await refused(client('SSL', undefined, { ca: [file('ca.pem')] }), /./)
    await refused(client('SSL', undefined, { ca: [file('stranger.pem')], ...own }), /certificate/)
  },
}

async function main() {
  for await (const name of readline.createInterface({ input: process.stdin })) {
    try {
      if (scenarios[name]) await scenarios[name](name)
      console.log(scenarios[name] ? 'PASS' : 'NONE not a thing this client does')
    } catch (failure) {
      console.error(failure)
      console.log('FAIL', String(failure).replace(/\s+/g, ' '))
    }
  }
}

main()
