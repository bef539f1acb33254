import os
import uuid
from pathlib import Path

from flask import Flask, request, send_from_directory
from flask.typing import ResponseReturnValue
from werkzeug.utils import secure_filename

FOLDER = Path("/uploads")

app = Flask(__name__)
app.config["MAX_CONTENT_LENGTH"] = 10_000_000


@app.get("/health")
def health() -> ResponseReturnValue:
    return "ok\n"


@app.post("/uploads")
def upload() -> ResponseReturnValue:
    """Confirms a file only when all of it is on the disk."""
    file = request.files["file"]
    name = f"{uuid.uuid4().hex}-{secure_filename(file.filename or '')[-100:]}"
    draft = FOLDER / f".{name}"
    with draft.open("wb") as out:
        file.save(out)
        out.flush()
        os.fsync(out.fileno())
    draft.rename(FOLDER / name)
    folder = os.open(FOLDER, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)
    return {"stored": name}, 201


@app.get("/uploads")
def uploads() -> ResponseReturnValue:
    return sorted(name for name in os.listdir(FOLDER) if not name.startswith("."))


@app.get("/uploads/<name>")
def download(name: str) -> ResponseReturnValue:
    # A browser must not run a visitor's file as a page of the shop.
    return send_from_directory(FOLDER, name, as_attachment=True)
