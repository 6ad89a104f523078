// Produces without and with a transaction, and consumes in a group, as the user alice.
// clientProgram in security_programs_test.go describes the arguments and the output.
'use strict'
const { readFileSync } = require('node:fs')
const { Kafka, logLevel } = require('kafkajs')

const { CA_FILE, KEY_AND_CERTIFICATE_FILE, TOKEN_URL, OAUTH_CLIENT_ID, PASSWORD } = process.env

async function fetchToken() {
  const response = await fetch(TOKEN_URL, {
    method: 'POST',
    headers: { Authorization: 'Basic ' + btoa(`${OAUTH_CLIENT_ID}:${PASSWORD}`) },
    body: new URLSearchParams({ grant_type: 'client_credentials' }),
  })
  return { value: (await response.json()).access_token }
}

function securitySettings(protocol, mechanism) {
  const ca = readFileSync(CA_FILE)
  if (protocol === 'SSL') {
    const pem = readFileSync(KEY_AND_CERTIFICATE_FILE)
    return { ssl: { ca, key: pem, cert: pem } }
  }
  return {
    ssl: protocol === 'SASL_SSL' && { ca },
    sasl: { mechanism, username: 'alice', password: PASSWORD, oauthBearerProvider: fetchToken },
  }
}

async function produceAndConsume(address, protocol, mechanism, name) {
  const kafka = new Kafka({
    brokers: [address],
    logLevel: logLevel.NOTHING,
    // The default timeouts are too short for a busy machine.
    connectionTimeout: 60_000,
    authenticationTimeout: 60_000,
    ...securitySettings(protocol, mechanism),
  })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic: name, messages: [{ value: 'plain' }] })
  await producer.disconnect()

  const transactional = kafka.producer({ transactionalId: name, idempotent: true, maxInFlightRequests: 1 })
  await transactional.connect()
  const transaction = await transactional.transaction()
  await transaction.send({ topic: name, messages: [{ value: 'committed' }] })
  await transaction.commit()
  await transactional.disconnect()

  const consumer = kafka.consumer({ groupId: name, readUncommitted: false, maxWaitTimeInMs: 500 })
  await consumer.connect()
  await consumer.subscribe({ topic: name, fromBeginning: true })
  const values = []
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error))
    const eachMessage = async ({ message }) => {
      if (values.push(message.value) === 2) resolve()
    }
    consumer.run({ autoCommit: false, eachMessage }).catch(reject)
  })
  await consumer.commitOffsets([{ topic: name, partition: 0, offset: '2' }])
  await consumer.disconnect()
  return values.join(' ')
}

async function main(runs) {
  const results = runs.map((run) => produceAndConsume(...run.split(' ')).catch(String))
  for (const result of results) console.log(await result)
  process.stdout.write('', () => process.exit()) // A failed run leaves its connections open.
}

main(process.argv.slice(2))
