"""The librdkafka application of the check of quietness: three producers and a member of a classic group, with the
default timeouts. clients_test.go describes the arguments and the lines. A fatal error ends the process.
"""

import os
import sys
import threading
import traceback

from confluent_kafka import Consumer, KafkaException, Producer

bootstrap, source, topics = sys.argv[1:]


def report(line):
    os.write(1, f"{line}\n".encode())  # One write, so that the lines of two threads do not mix.


def on_error(error):
    if error.fatal():
        raise KafkaException(error)
    print(error, file=sys.stderr)


def on_uncaught(args):
    traceback.print_exception(args.exc_value)
    os._exit(1)


def new_producer(servers, more):
    return Producer({"bootstrap.servers": servers, "enable.idempotence": True, "error_cb": on_error, **more})


def send(producer, words):
    """Sends the records of a command, and returns their offsets, each after a blank."""
    delivered = {}
    records = [words[i : i + 4] for i in range(0, len(words), 4)]
    for topic, partition, key, value in records:
        producer.produce(topic, value, key, int(partition), on_delivery=lambda e, m, v=value: delivered.update({v: (e, m)}))
    producer.flush()
    results = [delivered[value] for *_, value in records]
    for error, _ in results:
        if error:
            raise KafkaException(error)
    return "".join(f" {message.offset()}" for _, message in results)


def repeat_if_retriable(call):
    while True:
        try:
            return call()
        except KafkaException as e:
            if not e.args[0].retriable():
                raise
            print("the call is repeated:", e, file=sys.stderr)


def execute(producer, action, words):
    if action == "send":
        return "committed" + send(producer, words)
    producer.begin_transaction()
    try:
        offsets = send(producer, words)
        if action == "commit":
            repeat_if_retriable(producer.commit_transaction)
            return "committed" + offsets
    except KafkaException as e:
        print("the transaction is aborted:", e, file=sys.stderr)  # If the error is fatal, the abort raises it again.
    repeat_if_retriable(producer.abort_transaction)
    return "aborted"


def answer(name, action, *words):
    report(f"{name} {execute(producers[name], action, words)}")


def consume():
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "librdkafka", "auto.offset.reset": "earliest", "error_cb": on_error}
    )
    consumer.subscribe(topics.split(","), on_assign=lambda *_: report("assigned"))
    while not closing.is_set():
        if (m := consumer.poll(1)) is None:
            continue
        if m.error():
            on_error(m.error())
        else:
            report(f"record {m.topic()}-{m.partition()} {m.offset()} {m.value().decode()}")
    consumer.close()


threading.excepthook = on_uncaught
producers = {
    "transactional": new_producer(bootstrap, {"transactional.id": "librdkafka"}),
    "idempotent": new_producer(bootstrap, {}),
    "source": new_producer(source, {}),
}
repeat_if_retriable(producers["transactional"].init_transactions)
closing = threading.Event()
threading.Thread(target=consume).start()
for command in sys.stdin:
    threading.Thread(target=answer, args=command.split(), daemon=True).start()
closing.set()
