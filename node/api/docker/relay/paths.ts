/** The relay's folder in the data folder. Only the node's user can enter it. */
export const FOLDER = "relay";
/** The name is short, because the path of a socket has at most 107 bytes. */
export const SOCKET = "s";
/** This folder has an empty file for each task that has started with the present socket. */
export const TASKS = "tasks";
