"""The topics of a hub, and their states on the Watch stream. All modules are pure.

``table``          all topics of a hub; takes the events of the stream, and updates the views
``subscription``   the state of one topic, and the pins that keep it
``outbox``         which request is sent next
``room``           the limits in number and bytes: which topics are released, and which are refused
``kept``           the last answers about names that are not subscribed
``confirmations``  which of these still count
"""
