"""Uses the job store of APScheduler: `scheduled_jobs.py HOST:PORT add`, and later `run`."""

import sys
import threading
from datetime import datetime, timedelta

from apscheduler.events import EVENT_JOB_EXECUTED
from apscheduler.jobstores.etcd import EtcdJobStore
from apscheduler.schedulers.background import BackgroundScheduler

JOBS = 21_000

(host, port), phase = sys.argv[1].split(":"), sys.argv[2]
store = EtcdJobStore(host=host, port=int(port), grpc_options=[("grpc.max_receive_message_length", -1)])
scheduler = BackgroundScheduler(jobstores={"default": store}, job_defaults={"misfire_grace_time": None})
scheduler.start(paused=True)
if phase == "add":
    for number in range(JOBS):
        scheduler.add_job(len, "date", run_date=datetime.now() + timedelta(days=number), args=["report " * 100])
else:
    assert len(scheduler.get_jobs()) == JOBS
    has_run = threading.Event()
    scheduler.add_listener(lambda _: has_run.set(), EVENT_JOB_EXECUTED)
    scheduler.resume()
    assert has_run.wait(60), "the job that is due has not run"
    scheduler.remove_all_jobs()
scheduler.shutdown()
